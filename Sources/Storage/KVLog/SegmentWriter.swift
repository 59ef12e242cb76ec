internal import KVBase

/// The write path of a log: encodes batches, starts new segments and recycles old ones.
/// `SegmentLog` documents the order of the steps and the reasons for it.
struct SegmentWriter<Directory: SegmentDirectory>: Sendable {
  struct Spare: Sendable {
    var name: String
    var file: Directory.File
  }

  let directory: Directory
  let identity: LogIdentity
  let options: LogOptions
  let index: RecordIndex<Directory.File>
  var groups: LogGroups
  var active: Segment<Directory.File>
  /// Number of durable bytes in the active segment.
  var synced: Int
  /// Whether `seal` has nothing to do, because no records were appended since the last seal or
  /// since the segment was started.
  private(set) var isSealed: Bool
  var spares: [Spare]
  var nextSpareNumber: UInt64
  /// Encoding buffer, reused across batches.
  private var buffer = ByteWriter(capacity: 64 << 10)
  /// The encoding buffer is released after a batch larger than this.
  private static var keptBufferBytes: Int { 4 << 20 }
  private var locations: [(offset: Int, length: Int)] = []

  init(
    directory: Directory, identity: LogIdentity, options: LogOptions,
    index: RecordIndex<Directory.File>, groups: LogGroups,
    active: Segment<Directory.File>, isSealed: Bool, spares: [Spare], nextSpareNumber: UInt64
  ) {
    self.directory = directory
    self.identity = identity
    self.options = options
    self.index = index
    self.groups = groups
    self.active = active
    synced = active.end
    self.isSealed = isSealed
    self.spares = spares
    self.nextSpareNumber = nextSpareNumber
  }

  mutating func append(_ records: [LogRecord]) throws(StorageError) -> LogSpan {
    applyCompactions(try index.withState { $0.collectCompactions() })
    guard !records.isEmpty else {
      return LogSpan(start: active.endPosition, end: active.endPosition)
    }
    var size = LogFormat.batchHeaderSize
    for record in records { size += LogRecordCodec.encodedSize(record) }
    size = LogFormat.aligned(size)
    guard size <= LogLimits.batchBytes else {
      throw .misuse("log batch too large: \(size) bytes, the limit is \(LogLimits.batchBytes)")
    }
    // Always leave room for the segment's end marker.
    if active.end + size + LogFormat.batchHeaderSize > active.capacity {
      try beginSegment(room: size)
    }
    // A rejected record fails the log permanently, so the records applied before it need no
    // rollback.
    for record in records { try groups.apply(record) }
    encode(records, size: size)
    precondition(buffer.count == size, "encoded batch has \(buffer.count) bytes, expected \(size)")
    try active.file.write(buffer.bytes, at: active.end)
    try publish(records)
    let start = active.endPosition + LogFormat.batchHeaderSize
    active.end += size
    isSealed = false
    if buffer.count > Self.keptBufferBytes { buffer = ByteWriter(capacity: 64 << 10) }
    return LogSpan(start: start, end: active.endPosition)
  }

  private mutating func applyCompactions(_ compactions: [(group: GroupID, through: LogIndex)]) {
    for compaction in compactions {
      groups.compact(compaction.group, through: compaction.through)
    }
  }

  private mutating func encode(_ records: [LogRecord], size: Int) {
    buffer.removeAll()
    buffer.bytes.reserveCapacity(size)
    locations.removeAll(keepingCapacity: true)
    BatchHeader.begin(into: &buffer)
    for record in records {
      let start = buffer.count
      LogRecordCodec.encode(record, salt: active.salt, into: &buffer)
      locations.append((start, buffer.count - start))
    }
    BatchHeader.finish(
      from: 0, kind: .records, records: records.count, synced: synced, sequence: active.sequence,
      salt: active.salt, in: &buffer)
  }

  /// Makes the written records visible to readers.
  private func publish(_ records: [LogRecord]) throws(StorageError) {
    try index.withState { state in
      for i in records.indices {
        state.add(
          records[i], at: active.endPosition + locations[i].offset, length: locations[i].length)
      }
      state.segments[state.segments.count - 1].end += buffer.count
      state.statistics.batches += 1
      state.statistics.bytesWritten += buffer.count
    }
  }

  mutating func sync() throws(StorageError) {
    try index.withState { _ in }
    guard synced < active.end else { return }
    try active.file.sync()
    synced = active.end
    try index.withState { $0.statistics.syncs += 1 }
  }

  /// Appends a seal: two empty batches that record all earlier batches as durable. Damage to the
  /// last batch can then no longer be mistaken for a torn write. Starts a new segment instead if
  /// the seal does not fit. Writes nothing if `isSealed` is true.
  mutating func seal() throws(StorageError) {
    // A seal records that the preceding batches are durable, so sync them first.
    try sync()
    guard !isSealed else { return }
    let half = LogFormat.batchHeaderSize
    let page =
      (active.end + half + LogFormat.pageSize - 1) / LogFormat.pageSize
      * LogFormat.pageSize
    // Always leave room for the segment's end marker.
    guard page + 2 * half <= active.capacity else { return try beginSegment(room: 0) }
    buffer.removeAll()
    appendSealBatch(length: page - active.end)
    appendSealBatch(length: half)
    try active.file.write(buffer.bytes, at: active.end)
    try active.file.sync()
    active.end += buffer.count
    synced = active.end
    isSealed = true
    try index.withState { state in
      state.segments[state.segments.count - 1].end += buffer.count
      state.statistics.bytesWritten += buffer.count
      state.statistics.syncs += 1
    }
  }

  private mutating func appendSealBatch(length: Int) {
    let start = buffer.count
    BatchHeader.begin(into: &buffer)
    while buffer.count - start < length { buffer.append(UInt64(0)) }
    BatchHeader.finish(
      from: start, kind: .seal, records: 0, synced: synced, sequence: active.sequence,
      salt: active.salt, in: &buffer)
  }

  /// Planted fault: treats a failed sync as successful.
  mutating func syncIgnoringFailure() {
    do { try sync() } catch { synced = active.end }
  }

  /// Only a new segment's header can declare the old segments unnecessary.
  mutating func recycleNow() throws(StorageError) {
    let hasUnneeded = try index.withState { state in
      guard state.segments.count > 1 else { return false }
      return (state.findOldestNeeded() ?? state.end) >= state.segments[1].begin
    }
    if hasUnneeded, try ensureSpare() { try beginSegment(room: 0) }
  }

  /// Ends the active segment and starts the next one, with a checkpoint of all replicas and space
  /// for a batch of `room` bytes. Then recycles the segments that no replica needs.
  private mutating func beginSegment(room: Int) throws(StorageError) {
    let sequence = active.sequence + 1
    try sync()
    let (compactions, needs) = try index.withState {
      ($0.collectCompactions(), $0.checkpointRetention())
    }
    applyCompactions(compactions)
    let firstNeeded = needs.oldestSegment ?? sequence
    let header = SegmentHeader(
      identity: identity, sequence: sequence, salt: options.salt(of: sequence),
      begin: active.endPosition, firstNeeded: firstNeeded)
    let begin = header.encoded(with: groups, needs)
    let needed = LogFormat.aligned(begin.count + room + LogFormat.batchHeaderSize)
    let next = try Self.prepare(
      header, begin, capacity: max(options.segmentBytes, needed), from: spare(for: needed),
      in: directory)
    try endActiveSegment()
    try index.withState { state in
      state.segments.append(next)
      state.statistics.segmentsStarted += 1
      state.statistics.bytesWritten += begin.count
      state.statistics.syncs += 1
    }
    active = next
    synced = next.end
    isSealed = true
    try recycle(before: firstNeeded)
  }

  private mutating func spare(for size: Int) throws(StorageError) -> Spare {
    if size <= options.segmentBytes, let spare = spares.popLast() { return spare }
    let name = takeSpareName()
    return Spare(
      name: name, file: try directory.create(name, size: max(options.segmentBytes, size)))
  }

  /// Creates a spare if there is none. Returns false if the disk is full. The node can then still
  /// serve reads, and write deletes to the active segment.
  private mutating func ensureSpare() throws(StorageError) -> Bool {
    guard spares.isEmpty else { return true }
    let name = takeSpareName()
    guard let file = try directory.createIfSpace(name, size: options.segmentBytes) else {
      return false
    }
    spares.append(Spare(name: name, file: file))
    return true
  }

  mutating func takeSpareName() -> String {
    defer { nextSpareNumber += 1 }
    return LogFormat.spareName(nextSpareNumber)
  }

  /// Turns a preallocated file into a segment. Writes the header and checkpoint (`begin`) and syncs
  /// them before it renames the file, so that a named segment is never half initialized.
  static func prepare(
    _ header: SegmentHeader, _ begin: [UInt8], capacity: Int, from spare: Spare,
    in directory: Directory
  ) throws(StorageError) -> Segment<Directory.File> {
    try spare.file.write(begin, at: 0)
    try spare.file.sync()
    try directory.rename(spare.name, to: LogFormat.segmentName(header.sequence))
    try directory.sync()
    return Segment(
      sequence: header.sequence, salt: header.salt, begin: header.begin, file: spare.file,
      capacity: capacity, end: begin.count)
  }

  /// Writes the end marker. Without the marker, a log whose last segment was deleted would appear
  /// to end with this segment.
  private func endActiveSegment() throws(StorageError) {
    var marker = ByteWriter(capacity: LogFormat.batchHeaderSize)
    BatchHeader.begin(into: &marker)
    BatchHeader.finish(
      from: 0, kind: .end, records: 0, synced: synced, sequence: active.sequence,
      salt: active.salt, in: &marker)
    try active.file.write(marker.bytes, at: active.end)
    try active.file.sync()
  }

  /// Renames the segments before `firstNeeded` for reuse as spare files, or deletes them. The
  /// renames must be durable before such a file is written again. Otherwise a crash could leave a
  /// file with its old segment name and new contents.
  private mutating func recycle(before firstNeeded: UInt64) throws(StorageError) {
    let freed = try index.withState { state in
      let freed = state.segments.prefix { $0.sequence < firstNeeded }
      state.segments.removeFirst(freed.count)
      state.statistics.segmentsRecycled += freed.count
      return Array(freed)
    }
    guard !freed.isEmpty else { return }
    var kept: [Spare] = []
    for segment in freed {
      let name = LogFormat.segmentName(segment.sequence)
      if segment.capacity == options.segmentBytes, spares.count + kept.count < options.keptSpares {
        let spare = Spare(name: takeSpareName(), file: segment.file)
        try directory.rename(name, to: spare.name)
        kept.append(spare)
      } else {
        try directory.remove(name)
      }
    }
    try directory.sync()
    spares += kept
  }

  /// At startup, deletes obsolete files and preallocates the file for the next segment.
  mutating func clear(leftovers: [String]) throws(StorageError) {
    for name in leftovers { try directory.remove(name) }
    _ = try ensureSpare()
    try directory.sync()
  }
}

extension LogOptions {
  func salt(of sequence: UInt64) -> UInt64 {
    var random = SeededRandom(seed: saltSeed &+ sequence &* 0x9E37_79B9_7F4A_7C15)
    return random.next()
  }
}

extension SegmentHeader {
  /// Encodes the start of a segment: the header followed by the checkpoint.
  func encoded(with groups: LogGroups, _ needs: CheckpointRetention) -> [UInt8] {
    var writer = ByteWriter(capacity: 4096)
    encode(into: &writer)
    let start = writer.count
    BatchHeader.begin(into: &writer)
    let sorted = groups.sorted
    for (group, log) in sorted {
      LogRecordCodec.encode(
        group: group, log, neededFrom: needs.groups[group], into: &writer)
    }
    for partition in needs.partitions {
      LogRecordCodec.encode(partition: partition, into: &writer)
    }
    BatchHeader.finish(
      from: start, kind: .checkpoint, records: sorted.count + needs.partitions.count, synced: 0,
      sequence: sequence, salt: salt, in: &writer)
    return writer.bytes
  }
}

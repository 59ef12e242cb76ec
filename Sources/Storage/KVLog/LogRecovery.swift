internal import KVBase

/// Reads a log at startup, possibly after a crash. Recovery writes nothing, so that a log that is
/// damaged or belongs to another node stays unchanged for inspection and possible repair.
///
/// Recovery first reads the segment headers. The last header names the oldest segment that is
/// needed, and all segments from that one on must be present. It then reads the batches of each
/// segment in order. Each record is applied with the same rules that the writer uses (`LogGroups`),
/// and its location is added to the `RecordIndex`. Each checkpoint must agree with the state
/// recovered from the earlier segments, and then replaces that state. The last checkpoint also
/// gives the position from which each replica needs its records, and all of those records must have
/// been found.
struct LogRecovery<Directory: SegmentDirectory> {
  let directory: Directory
  let identity: LogIdentity
  let segmentBytes: Int

  private(set) var groups = LogGroups()
  private(set) var state = RecordIndex<Directory.File>.State()
  /// Segment files that precede the oldest needed segment.
  private(set) var obsoleteSegments: [String] = []
  private(set) var spares: [String] = []
  private(set) var tornTailBytes = 0
  /// The final bytes of the log, which are not known to have been synced. Opening the log writes
  /// them again to make them durable.
  private(set) var tail = Bytes()
  /// Whether the log needs no new seal. True if the last segment ends with a complete seal or has
  /// only its checkpoint. A seal is a pair of empty batches that record all earlier batches as
  /// durable.
  private(set) var isSealed = true
  /// Whether the space after the end of the log must be zeroed, because it contains nonzero bytes
  /// or the file is too short.
  private(set) var mustClear = false

  init(directory: Directory, identity: LogIdentity, segmentBytes: Int) {
    self.directory = directory
    self.identity = identity
    self.segmentBytes = segmentBytes
  }

  mutating func run() throws(StorageError) {
    let names = try directory.list()
    spares = names.filter { LogFormat.number(ofSpare: $0) != nil }.sorted()
    let present = names.compactMap { LogFormat.sequence(ofSegment: $0) }.sorted()
    guard let last = present.last else {
      throw .damaged(
        "\(directory.path) contains no log segments: \(DirectoryAdvice.unmountedLog). If the log "
          + "is permanently lost, \(DirectoryAdvice.lostData)")
    }
    let lastFile = try open(last)
    guard lastFile.header.firstNeeded <= last else { throw damagedHeader(last) }
    obsoleteSegments = present.prefix { $0 < lastFile.header.firstNeeded }
      .map(LogFormat.segmentName)
    let needed = Array(present.dropFirst(obsoleteSegments.count))
    var expected = lastFile.header.firstNeeded
    var files: [(file: Directory.File, header: SegmentHeader)] = []
    for sequence in needed {
      guard sequence == expected else { throw missing(expected) }
      files.append(sequence == last ? lastFile : try open(sequence))
      expected += 1
    }
    for i in files.indices {
      try scan(files[i], next: i + 1 < files.count ? files[i + 1].header : nil)
    }
    for (group, log) in groups.sorted where state.groups[group]?.isComplete != true {
      throw .damaged(
        "\(directory.path): the log entries of \(group) after index \(log.baseIndex) are missing: "
          + "\(DirectoryAdvice.lostData)")
    }
  }

  /// Planted fault: erases the recovered votes.
  mutating func forgetVotes() { groups.forgetVotes() }

  private func open(
    _ sequence: UInt64
  ) throws(StorageError) -> (file: Directory.File, header: SegmentHeader) {
    let file = try directory.open(LogFormat.segmentName(sequence))
    let header: SegmentHeader
    do {
      header = try SegmentHeader(
        try file.read(at: 0, count: min(file.size, LogFormat.segmentHeaderSize)))
    } catch let fault as SegmentHeader.HeaderError {
      guard case .otherFormat(let version) = fault else { throw damagedHeader(sequence) }
      throw otherFormat(version)
    } catch let error as StorageError {
      throw error
    } catch {
      throw damagedHeader(sequence)
    }
    guard header.identity.node == identity.node else {
      throw .foreign(
        "\(directory.path) is the log of node \(header.identity.node), but the identity file "
          + "belongs to node \(identity.node): \(DirectoryAdvice.mixed)")
    }
    guard header.identity.creationDigest == identity.creationDigest else {
      throw .foreign(
        "the log in \(directory.path) does not match the identity file. They were created with "
          + "different cluster settings (node IDs in --peers, --zones, --partitions, --replication "
          + "or --mode): \(DirectoryAdvice.mixed)")
    }
    guard header.sequence == sequence else { throw damagedHeader(sequence) }
    return (file, header)
  }

  // MARK: Scanning a segment

  private mutating func scan(
    _ opened: (file: Directory.File, header: SegmentHeader), next: SegmentHeader?
  ) throws(StorageError) {
    let (file, header) = opened
    let bytes = try file.read(at: 0, count: file.size)
    var segment = Segment(
      sequence: header.sequence, salt: header.salt, begin: header.begin, file: file,
      capacity: next == nil ? max(file.size, segmentBytes) : file.size,
      end: LogFormat.segmentHeaderSize)
    guard let checkpoint = BatchHeader(at: segment.end, of: bytes, in: header),
      checkpoint.kind == .checkpoint
    else { throw damaged(header, segment.end, "the checkpoint is not valid") }
    try replay(checkpoint, at: segment.end, of: bytes, header, isLast: next == nil)
    segment.end += checkpoint.length
    var synced = segment.end
    isSealed = true
    var sealBatches = 0
    let limit = next.map { $0.begin - header.begin } ?? bytes.count
    while segment.end < limit, let batch = BatchHeader(at: segment.end, of: bytes, in: header) {
      if batch.kind == .end {
        if next == nil { throw missing(header.sequence + 1) }
        throw damaged(
          header, segment.end, "the segment ends here, but should continue to offset \(limit)")
      }
      switch batch.kind {
      case .records:
        try replay(batch, at: segment.end, of: bytes, header, isLast: next == nil)
        sealBatches = 0
      case .seal: sealBatches += 1
      case .checkpoint, .end:
        throw damaged(header, segment.end, "found a checkpoint in the middle of the segment")
      }
      isSealed = sealBatches >= 2
      synced = max(synced, batch.synced)
      segment.end += batch.length
    }
    state.segments.append(segment)
    if next != nil {
      guard segment.end == limit else {
        throw damaged(header, segment.end, "an invalid batch is followed by valid batches")
      }
    } else {
      try inspectTail(of: bytes, header, from: segment.end)
      tail = bytes[min(synced, segment.end)..<segment.end]
    }
  }

  /// Distinguishes a torn tail, which ends the log, from damage, which stops the node. See
  /// `LogFormat` for the rules.
  private mutating func inspectTail(
    of bytes: Bytes, _ header: SegmentHeader, from end: Int
  ) throws(StorageError) {
    var offset = end
    // The file may be truncated, so scan only while a batch's sequence number fits in it.
    while offset + 24 <= bytes.count {
      if bytes.load(UInt64.self, at: offset + 16) == header.sequence {
        if let batch = BatchHeader(at: offset, of: bytes, in: header) {
          if batch.synced > end {
            throw damaged(
              header, end, "an invalid batch is followed by a valid batch at offset \(offset)")
          }
          tornTailBytes = offset + batch.length - end
        } else if offset == end {
          let length = Int(bytes.load(UInt32.self, at: offset + 8))
          tornTailBytes = min(max(length, LogFormat.batchHeaderSize), bytes.count - offset)
        }
      }
      offset += LogFormat.alignment
    }
    mustClear = bytes.count < segmentBytes || !bytes[end..<bytes.count].isZero
  }

  private mutating func replay(
    _ batch: BatchHeader, at offset: Int, of bytes: Bytes, _ header: SegmentHeader, isLast: Bool
  ) throws(StorageError) {
    let body = offset + LogFormat.batchHeaderSize
    var reader = ByteReader(bytes[body..<offset + batch.length])
    var checkpoint = Checkpoint()
    for _ in 0..<batch.records {
      let start = reader.offset
      let decoded: LogRecordCodec.Decoded
      do {
        decoded = try LogRecordCodec.decode(from: &reader)
      } catch {
        throw damaged(header, body + start, "cannot decode a record (\(error))")
      }
      switch decoded {
      case .record(let record):
        do {
          try groups.apply(record)
        } catch {
          throw damaged(header, body + start, "a record is inconsistent with the log (\(error))")
        }
        state.add(record, at: header.begin + body + start, length: reader.offset - start)
      case .group(let group, let log, let neededFrom):
        checkpoint.groups.restore(group, log)
        checkpoint.neededFrom[group] = neededFrom
      case .partition(let partition): checkpoint.partitions.append(partition)
      }
    }
    guard batch.kind == .checkpoint else { return }
    do throws(CheckpointMismatch) {
      try adopt(checkpoint, header, isLast: isLast)
    } catch {
      throw damaged(header, offset, error.description)
    }
  }

  // MARK: Checkpoints

  private struct Checkpoint {
    var groups = LogGroups()
    var neededFrom: [GroupID: LogPosition] = [:]
    var partitions: [RecoveredPartition] = []
  }

  private enum CheckpointMismatch: Error {
    case withSegmentsBefore
    case missing(LogReplica, from: LogPosition)

    var description: String {
      switch self {
      case .withSegmentsBefore:
        "the checkpoint does not match the preceding segments"
      case .missing(let replica, let position):
        "the records that \(replica) needs from position \(position) onward are missing"
      }
    }
  }

  /// Verifies a checkpoint and adopts its state. The checkpoint must match the state recovered from
  /// the earlier segments, except for compacted entries and released data.
  private mutating func adopt(
    _ checkpoint: Checkpoint, _ header: SegmentHeader, isLast: Bool
  ) throws(CheckpointMismatch) {
    let sorted = checkpoint.groups.sorted
    if !state.segments.isEmpty {
      for (group, log) in sorted { groups.compact(group, through: log.baseIndex) }
      guard groups == checkpoint.groups,
        state.sortedPartitions.map(\.partition) == checkpoint.partitions.map(\.partition)
      else { throw .withSegmentsBefore }
    }
    groups = checkpoint.groups
    for (group, log) in sorted {
      let neededFrom = checkpoint.neededFrom[group]
      state.restore(
        group, base: log.baseIndex, last: log.lastIndex, neededFrom: neededFrom,
        checkpoint: header.begin)
      try checkNeededFrom(.cp(group), neededFrom, header, isLast: isLast)
    }
    for partition in checkpoint.partitions {
      state.restore(partition.partition, releasedBefore: partition.releasedBefore)
      try checkNeededFrom(.ap(partition.partition), partition.neededFrom, header, isLast: isLast)
    }
  }

  /// Checks that no needed records are missing. The checkpoint names the first record that the
  /// replica needs (`neededFrom`), and recovery must have found exactly that record first. An
  /// earlier checkpoint may refer to segments that have since been recycled, but the last
  /// checkpoint must not.
  private func checkNeededFrom(
    _ replica: LogReplica, _ neededFrom: LogPosition?, _ header: SegmentHeader, isLast: Bool
  ) throws(CheckpointMismatch) {
    if let neededFrom, neededFrom < (state.segments.first?.begin ?? header.begin) {
      if isLast { throw .missing(replica, from: neededFrom) }
    } else if state.retention(of: replica)?.neededFrom != neededFrom {
      throw neededFrom.map { .missing(replica, from: $0) } ?? .withSegmentsBefore
    }
  }

  // MARK: Errors

  private func damaged(
    _ header: SegmentHeader, _ offset: Int, _ what: String
  ) -> StorageError {
    .damaged(
      "\(directory.path(ofSegment: header.sequence)) is damaged at offset \(offset): \(what): "
        + "\(DirectoryAdvice.lostData)")
  }

  private func damagedHeader(_ sequence: UInt64) -> StorageError {
    .damaged(
      "\(directory.path(ofSegment: sequence)) is damaged at offset 0: the header is not valid: "
        + "\(DirectoryAdvice.lostData)")
  }

  private func otherFormat(_ version: UInt16) -> StorageError {
    .foreign(
      version > LogFormat.version
        ? "\(directory.path) was written in log format \(version) by a newer build, and this "
          + "build reads format \(LogFormat.version): \(DirectoryAdvice.newerFormat)"
        : "\(directory.path) was written in log format \(version) by an older build, and this "
          + "build reads format \(LogFormat.version) only: \(DirectoryAdvice.olderFormat)")
  }

  private func missing(_ sequence: UInt64) -> StorageError {
    .damaged("\(directory.path(ofSegment: sequence)) is missing: " + "\(DirectoryAdvice.lostData)")
  }

}

extension Bytes {
  fileprivate var isZero: Bool {
    // Compare in chunks, which is faster than visiting every byte of a fresh segment.
    let zeros = Bytes([UInt8](repeating: 0, count: min(count, 64 << 10)))
    var offset = 0
    while offset < count {
      let length = min(zeros.count, count - offset)
      if self[offset..<offset + length] != zeros[0..<length] { return false }
      offset += length
    }
    return true
  }
}

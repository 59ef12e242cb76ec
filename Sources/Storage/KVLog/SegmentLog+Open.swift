package import KVBase

extension SegmentLog {
  /// Whether the directory contains at least one log segment.
  package static func isPresent(in directory: Directory) throws(StorageError) -> Bool {
    try directory.list().contains { LogFormat.sequence(ofSegment: $0) != nil }
  }

  /// Creates an empty log. Throws `.misuse` and changes nothing if the directory already contains a
  /// log.
  package static func create(
    in directory: Directory, identity: LogIdentity, options: LogOptions
  ) throws(StorageError) -> SegmentLog {
    let names = try directory.list()
    guard !names.contains(where: { LogFormat.sequence(ofSegment: $0) != nil }) else {
      throw .misuse("\(directory.path) already contains a log")
    }
    // Remove the preallocated files that an interrupted `create` left behind.
    for name in names where LogFormat.number(ofSpare: name) != nil { try directory.remove(name) }
    let header = SegmentHeader(
      identity: identity, sequence: 1, salt: options.salt(of: 1), begin: .zero, firstNeeded: 1)
    let name = LogFormat.spareName(1)
    let file = try directory.create(name, size: options.segmentBytes)
    let groups = LogGroups()
    let active = try SegmentWriter.prepare(
      header, header.encoded(with: groups, CheckpointRetention()), capacity: options.segmentBytes,
      from: SegmentWriter.Spare(name: name, file: file), in: directory)
    var state = RecordIndex<Directory.File>.State()
    state.segments = [active]
    var writer = SegmentWriter(
      directory: directory, identity: identity, options: options,
      index: RecordIndex(state), groups: groups, active: active, isSealed: true, spares: [],
      nextSpareNumber: 2)
    try writer.clear(leftovers: [])
    return SegmentLog(writer: writer, recovered: [], recoveredPartitions: [], tornTailBytes: 0)
  }

  /// Opens and recovers an existing log. If the log is foreign or damaged, throws `.foreign` or
  /// `.damaged` and leaves the files unchanged. All recovered records are durable when this method
  /// returns.
  package static func open(
    in directory: Directory, identity: LogIdentity, options: LogOptions
  ) throws(StorageError) -> SegmentLog {
    var recovery = LogRecovery(
      directory: directory, identity: identity, segmentBytes: options.segmentBytes)
    try recovery.run()
    if LogFault.voteForgottenOnRestart.isPlanted { recovery.forgetVotes() }
    guard let active = recovery.state.segments.last else {
      preconditionFailure("the recovered log has no segments")
    }
    try makeDurable(active, tail: recovery.tail, clearsAfterEnd: recovery.mustClear)
    var spares: [SegmentWriter<Directory>.Spare] = []
    var leftovers = recovery.obsoleteSegments
    for name in recovery.spares {
      let file = try directory.open(name)
      // Reuse only preallocated files of the full size. A file whose creation was interrupted is
      // too short.
      if file.size == options.segmentBytes, spares.count < options.keptSpares {
        spares.append(SegmentWriter.Spare(name: name, file: file))
      } else {
        leftovers.append(name)
      }
    }
    let highest = recovery.spares.compactMap { LogFormat.number(ofSpare: $0) }.max() ?? 0
    var writer = SegmentWriter(
      directory: directory, identity: identity, options: options,
      index: RecordIndex(recovery.state), groups: recovery.groups, active: active,
      isSealed: recovery.isSealed, spares: spares, nextSpareNumber: highest + 1)
    try writer.clear(leftovers: leftovers)
    return SegmentLog(
      writer: writer, recovered: recovery.groups.sorted,
      recoveredPartitions: recovery.state.sortedPartitions, tornTailBytes: recovery.tornTailBytes)
  }

  /// Rewrites and syncs the tail of the log. The recovered bytes may exist only in the page cache,
  /// and if a sync failed before the restart, another sync alone would not write them. Also zeroes
  /// the space after the end of the log, so that it cannot later be mistaken for a batch or for
  /// damage.
  private static func makeDurable(
    _ active: Segment<Directory.File>, tail: Bytes, clearsAfterEnd: Bool
  ) throws(StorageError) {
    if !tail.isEmpty { try active.file.write(tail.array, at: active.end - tail.count) }
    if clearsAfterEnd {
      let zeros = [UInt8](repeating: 0, count: min(1 << 20, active.capacity - active.end))
      var offset = active.end
      while offset < active.capacity {
        let count = min(zeros.count, active.capacity - offset)
        try active.file.write(
          count == zeros.count ? zeros : Array(zeros.prefix(count)), at: offset)
        offset += count
      }
    }
    try active.file.sync()
  }
}

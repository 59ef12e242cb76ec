internal import KVBase

extension PowerLoss {
  /// No draw can drop a write that the process journaled but never performed.
  private static var maxDraws: Int { 32 }

  /// Simulates a power loss by rolling back unsynced changes in the node's data directory. The
  /// node's process must be dead. Afterward, the file contents count as durable.
  ///
  /// A small unsynced write often survives by chance. Such an outcome is drawn again until one of
  /// the files whose relative paths `mustLose` accepts has lost a write.
  package static func apply(
    _ handle: FaultHandle, mode: Mode, seed: UInt64, mustLose: (String) -> Bool = { _ in false }
  ) throws(FaultError) -> PowerLossReport {
    if let pid = handle.process {
      throw FaultError("can't simulate a power loss: process \(pid) is still running")
    }
    let journal = try Journal(folder: handle.undo)
    var report = PowerLossReport(mode: mode, seed: seed)
    report.caveats = handle.counters.caveats
    var random = SeededRandom(seed: seed)
    let paths = try journal.paths(below: handle.root)
    var order: [Journal.FileID] = []
    var changes: [Journal.FileID: [Journal.Record]] = [:]
    var names: [Journal.NameChange] = []
    for record in journal.records {
      if case .name(let change) = record.change {
        names.append(change)
      } else {
        if changes[record.file] == nil { order.append(record.file) }
        changes[record.file, default: []].append(record)
      }
    }
    for file in order {
      // Skip files that have been permanently deleted.
      guard let path = paths[file], let records = changes[file] else { continue }
      let rollback = FileRollback(path: path, records: records, mode: mode)
      let name = path.below(handle.root, or: handle.undo)
      var dropped = try rollback.run(&random)
      if dropped.pending > 0, mustLose(name), !report.files.contains(where: mustLose) {
        // A rollback that drops nothing leaves the file unchanged, so it can run again.
        for _ in 1..<maxDraws where dropped.writes == 0 { dropped = try rollback.run(&random) }
      }
      report.add(dropped, name)
    }
    try undo(names, handle, &random, &report)
    try Journal.clear(folder: handle.undo)
    return report
  }

  /// Undoes the most recent unsynced directory operations. They are assumed to reach the disk in
  /// order, so only a suffix of them can be lost.
  private static func undo(
    _ names: [Journal.NameChange], _ handle: FaultHandle, _ random: inout SeededRandom,
    _ report: inout PowerLossReport
  ) throws(FaultError) {
    report.pendingNames = names.count
    let stay = report.mode == .loseAll ? 0 : Int(random.below(UInt64(names.count + 1)))
    for change in names[stay...].reversed() {
      guard try NameRollback(change: change, kept: handle.undo).run(&report) else { continue }
      report.namesDropped += 1
      let name = change.path.below(handle.root, or: handle.undo)
      if !report.files.contains(name) { report.files.append(name) }
    }
  }
}

extension PowerLossReport {
  fileprivate mutating func add(_ dropped: FileRollback.Dropped, _ path: String) {
    pendingWrites += dropped.pending
    writesDropped += dropped.writes
    bytesDropped += dropped.bytes
    if dropped.writes > 0 { files.append(path) }
    if let torn = dropped.torn { self.torn.append("\(path) \(torn)") }
  }
}

extension String {
  /// Returns this path relative to `root`, or "(removed)" for a file saved in the undo directory.
  fileprivate func below(_ root: String, or undo: String) -> String {
    if hasPrefix(root + "/") { return String(dropFirst(root.count + 1)) }
    return hasPrefix(undo + "/") ? "(removed)" : self
  }
}

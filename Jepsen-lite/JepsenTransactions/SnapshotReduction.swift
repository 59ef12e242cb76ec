internal import JepsenHistory

/// Reduces snapshot isolation to the serializability of transactions on registers (Biswas and Enea,
/// 2019, section 4.3).
enum SnapshotReduction {
  /// Replaces transaction `t` with its snapshot at index `2t` and its commit at index `2t + 1`.
  ///
  /// The snapshot has the reads, and the commit has the writes. For each written key, the snapshot
  /// also writes a guard register that the commit reads. A serial order therefore cannot overlap
  /// two writers of a key.
  static func split(_ history: [HistoryOperation], _ table: RegisterVersions) -> [HistoryOperation]
  {
    var steps = [[RegisterStep]](repeating: [], count: 2 * history.count)
    for (number, version) in table.versions.enumerated() {
      let value = version.writer.map { _ in HistoryValue.integer(Int64(number)) }
      let read = RegisterStep(isWrite: false, key: "\(version.key)", value: value)
      for reader in version.readers {
        steps[2 * reader].append(read)
        // The guard implies this read. Stating it adds dependencies, which shorten the search.
        if table.version(of: version.key, by: reader) != nil { steps[2 * reader + 1].append(read) }
      }
    }
    for (writer, versions) in table.writes.enumerated() {
      for number in versions {
        let key = table.versions[number].key
        let value = HistoryValue.integer(Int64(number))
        steps[2 * writer].append(RegisterStep(isWrite: true, key: "guard \(key)", value: value))
        steps[2 * writer + 1] += [
          RegisterStep(isWrite: false, key: "guard \(key)", value: value),
          RegisterStep(isWrite: true, key: "\(key)", value: value),
        ]
      }
    }
    return steps.indices.map { committed(steps[$0], like: history[$0 / 2]) }
  }

  /// Converts lists without anomalies to registers that hold the last writer. The order of the
  /// observed appends is preserved, because each one reads the version before it.
  static func registers(
    _ history: [HistoryOperation], _ orders: [VersionOrder], isCommitted: [Bool]
  ) -> [HistoryOperation] {
    var steps = [[RegisterStep]](repeating: [], count: history.count)
    for (key, order) in orders.enumerated() {
      func step(isWrite: Bool, _ writer: Int?) -> RegisterStep {
        RegisterStep(isWrite: isWrite, key: "\(key)", value: writer.map { .integer(Int64($0)) })
      }
      func read(length: Int) -> RegisterStep {
        step(isWrite: false, length > 0 ? order[length - 1].transaction : nil)
      }
      for found in order.list.reads {
        steps[found.transaction].append(read(length: found.externalCount))
      }
      for position in order.observed.indices where order[position].previous == nil {
        steps[order[position].transaction].append(read(length: position))
      }
      for append in order.list.appends where append.isFinal && isCommitted[append.transaction] {
        steps[append.transaction].append(step(isWrite: true, append.transaction))
      }
    }
    return zip(steps, history).map(committed)
  }

  /// The times impose no order, but the search tries the order of the ends first.
  private static func committed(
    _ steps: [RegisterStep], like operation: HistoryOperation
  ) -> HistoryOperation {
    HistoryOperation(
      process: operation.process, kind: .txn, key: "", value: RegisterStep.transaction(steps),
      startNanoseconds: operation.startNanoseconds, endNanoseconds: operation.knownEnd, outcome: .ok
    )
  }
}

internal import JepsenHistory

/// Checks that transactions beside sagas are strictly serializable in the order of their versions.
/// A watch of the partition provides every write, including each saga step, undo and unlock.
///
/// A transaction is a `transfer` with a version. Its value has the amounts that it added, and its
/// result has the values that it read before, with an empty text for an absent key. A saga is a
/// `transfer` whose result is its final state.
enum VersionOrderCheck {
  /// The key of every transaction in the history.
  static let key = "transaction"

  /// - Parameter total: The sum of the balances, which transactions and sagas preserve.
  static func verdict(_ history: [HistoryOperation], total: Int64, finalFrom: UInt64) -> Verdict {
    Verdict("transactions are strictly serializable beside sagas", method: "replaying a watch") {
      () throws(Violation) in
      let done = history.filter { $0.kind == .transfer && $0.outcome == .ok }
      let transactions = done.filter { $0.key == key }.sorted { position($0) < position($1) }
      try checkRealTime(transactions)
      var verified: Set<HistoryOperation> = []
      for log in history.compactMap({ WatchLog($0) }) {
        verified.formUnion(try replay(log, transactions))
        try checkRealTime(of: done.filter { $0.result == "completed" }, log, transactions)
      }
      // A saga that is still running may have debited one account and not credited the other.
      let unsure = history.filter {
        $0.kind == .transfer && $0.key != key && $0.outcome == .unknown
      }
      let running = Set(unsure.map(\.key)).subtracting(done.map(\.key)).count
      let last = running > 0 ? nil : transactions.last { $0.startNanoseconds >= finalFrom }
      let sum = last?.result?.mapFields.reduce(0) { $0 &+ ($1.value.integer ?? 0) }
      if let last, let sum, sum != total {
        throw Violation(key, [last], "the final balances add up to \(sum) instead of \(total)")
      }
      let completed = done.count { $0.result == "completed" }
      let undone = done.count { $0.result == "undone" }
      return (
        verified.count * 2 > transactions.count && completed > 0 && undone > 0 && last != nil,
        "\(verified.count) of \(transactions.count) transactions were checked against the watch, "
          + "beside \(completed) completed and \(undone) compensated sagas"
          + (running > 0 ? "; \(running) sagas have an unknown outcome" : "")
      )
    }
  }

  private static func isWriting(_ transaction: HistoryOperation) -> Bool {
    transaction.value?.mapFields.isEmpty == false
  }

  /// A read-only transaction follows the write whose version it has.
  private static func position(_ transaction: HistoryOperation) -> (UInt64, Int, UInt64) {
    (transaction.index ?? 0, isWriting(transaction) ? 0 : 1, transaction.startNanoseconds)
  }

  private static func checkRealTime(_ transactions: [HistoryOperation]) throws(Violation) {
    guard var latest = transactions.first else { return }
    for transaction in transactions {
      guard !transaction.precedes(latest) else {
        throw Violation(
          key, [transaction, latest], "a transaction is ordered before one that had already ended")
      }
      if transaction.startNanoseconds > latest.startNanoseconds { latest = transaction }
    }
  }

  /// A transaction that starts after a saga has completed must follow the record that it created.
  private static func checkRealTime(
    of sagas: [HistoryOperation], _ log: WatchLog, _ transactions: [HistoryOperation]
  ) throws(Violation) {
    let versions = Dictionary(log.events.map { ($0.key, $0.version) }, uniquingKeysWith: min)
    for saga in sagas {
      guard let created = saga.value?.mapFields.first(where: { $0.value.text != nil }),
        let version = versions[created.name],
        let early = transactions.prefix(while: { ($0.index ?? 0) < version })
          .first(where: saga.precedes)
      else { continue }
      throw Violation(
        key, [saga, early], "a transaction is ordered before a saga that had already completed")
    }
  }

  /// Checks the transactions whose versions the watcher covers, and returns them.
  private static func replay(
    _ log: WatchLog, _ transactions: [HistoryOperation]
  ) throws(Violation) -> [HistoryOperation] {
    guard let first = log.events.first, let last = log.events.last else { return [] }
    var state: [String: String] = [:]
    for record in log.listing ?? [] { state[record.key] = record.value }
    let start = (log.listing ?? []).reduce(first.version) { max($0, $1.version) }
    let covered = transactions.filter { ($0.index ?? 0) > start && ($0.index ?? 0) <= last.version }
    var events = log.events[...]
    for transaction in covered {
      let version = transaction.index ?? 0
      let end = isWriting(transaction) ? version - 1 : version
      while let event = events.first, event.version <= end {
        state[event.key] = event.value
        events.removeFirst()
      }
      for read in transaction.result?.mapFields ?? []
      where read.value.text != state[read.name] ?? "" {
        throw Violation(
          read.name, [transaction],
          "the transaction with version \(version) read \(read.value.json) from \(read.name), "
            + "but the watch shows \(state[read.name] ?? "no record")")
      }
      let expected = (transaction.value?.mapFields ?? []).map { field in
        [field.name, "\((Int64(state[field.name] ?? "") ?? 0) &+ (field.value.integer ?? 0))"]
      }
      let written = events.prefix { $0.version == version }.map { [$0.key, $0.value ?? ""] }
      guard Set(written) == Set(expected) else {
        throw Violation(
          key, [transaction],
          "the transaction with version \(version) wrote \(expected), but the watch has \(written)")
      }
    }
    return covered
  }
}

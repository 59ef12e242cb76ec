internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVSaga
internal import KVState
internal import KVText

/// Logs the sagas that end as `resolved` with their keys, because a busy partition may purge their
/// records before an operator looks for them.
struct ResolvedSagaLog: Sendable {
  /// Once 64 KiB are logged, the other sagas of that second are only counted.
  private var limit = RateLimit(every: .seconds(1), budget: 64 << 10)

  mutating func report(
    _ updates: SagaUpdates, in map: ClusterMap, now: Instant, _ outputs: inout NodeOutputs
  ) {
    for record in updates.records where record.outcome == .resolved {
      lazy var text: String = Self.describe(record, in: map)
      guard let suppressed: Int = limit.take(now, cost: text.utf8.count) else { continue }
      if suppressed > 0 { text += " (\(suppressed) similar messages suppressed)" }
      outputs.events.append(.note(.warning, text))
    }
  }

  /// Names every key, because an operator's command or a recovery marks no step.
  private static func describe(_ record: SagaRecord, in map: ClusterMap) -> String {
    var text: String = "saga '\(record.id)' ended as resolved: some of its effects may remain"
    for (number, step) in record.operations.enumerated()
    where record.isLeftInPlace(number) || record.isOutOfBounds(number) {
      text += "; check step '\(step.name)'"
    }
    for step in record.operations {
      let key: String = Escaping.printable(step.key.array)
      let keyspace: String = map.keyspace(step.keyspace)?.name ?? "#\(step.keyspace.rawValue)"
      text += "; step '\(step.name)' has key '\(key)' in keyspace '\(keyspace)'"
    }
    return text
  }
}

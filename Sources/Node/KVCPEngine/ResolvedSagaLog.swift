internal import KVBase
internal import KVNodeContract
internal import KVSaga
internal import KVState

/// Logs the sagas that end as `resolved`, because a busy partition may purge their records before
/// an operator looks for them.
struct ResolvedSagaLog: Sendable {
  private var limit = RateLimit(every: .seconds(1))

  mutating func report(_ updates: SagaUpdates, now: Instant, _ outputs: inout NodeOutputs) {
    for record in updates.records where record.outcome == .resolved {
      guard let suppressed = limit.take(now) else { continue }
      let marked = record.operations.indices.filter {
        record.isLeftInPlace($0) || record.isOutOfBounds($0)
      }
      var text = "saga '\(record.id)' ended as resolved: some of its effects may remain"
      for step in marked { text += "; check step '\(record.operations[step].name)'" }
      if suppressed > 0 { text += " (\(suppressed) similar messages suppressed)" }
      outputs.events.append(.note(.warning, text))
    }
  }
}

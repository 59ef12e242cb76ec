internal import KVBase

/// Repeats the puts that an overloaded cluster refuses. Stops the import if no put succeeds for
/// three timeouts, or if the credentials are refused.
final class PutSupervisor: Sendable {
  private struct State {
    /// The end of the latest put that did not fail with an outage.
    var lastResponse = ContinuousClock.now
    var outageStart: ContinuousClock.Instant?
    var hasStopped = false
    var denial: Importer.PutResult?
  }

  private static let refusalPause: Duration = .milliseconds(100)

  private let limit: Duration
  private let state = Locked(State())

  /// `timeout` is the timeout of one put.
  init(timeout: Duration) { limit = timeout * 3 }

  var hasStopped: Bool { state.withLock { $0.hasStopped } }

  /// Calls `put` unless the import has stopped sending. A refused put keeps its place and is
  /// repeated. The client can reject a put at once, so the import would otherwise fail its input.
  func attempt(_ put: () async -> Importer.PutResult) async -> Importer.PutResult {
    while true {
      let result: Importer.PutResult = await attemptOnce(put)
      guard case .refused = result, !hasStopped else { return result }
      try? await Task.sleep(for: Self.refusalPause)
      if hasStopped { return result }
    }
  }

  private func attemptOnce(_ put: () async -> Importer.PutResult) async -> Importer.PutResult {
    guard !hasStopped else {
      return .failed("not sent, because the import has stopped", isPermanent: false)
    }
    if let denial = state.withLock({ $0.denial }) { return denial }
    let start = ContinuousClock.now
    let result = await put()
    state.withLock { state in
      switch result {
      case .expired: break
      case .denied(_, affectsAll: true): state.denial = result
      case .failed(_, _, isOutage: true), .unknown(_, isOutage: true), .refused:
        // Time that was spent waiting for input before this put does not count.
        let since = state.outageStart ?? max(start, state.lastResponse)
        state.outageStart = since
        if .now - since >= limit { state.hasStopped = true }
      default:
        state.lastResponse = .now
        state.outageStart = nil
      }
    }
    return result
  }
}

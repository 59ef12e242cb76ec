internal import KVBase
internal import KVCommandLine
internal import KVImport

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
  func attempt(_ page: [ImportLine], with put: PutLanes.PagePut) async -> [Importer.PutResult] {
    var results: [Importer.PutResult] = await attemptOnce(page, put)
    while true {
      let refused: [Int] = results.indices.filter {
        if case .refused = results[$0] { true } else { false }
      }
      guard !refused.isEmpty, !hasStopped else { return results }
      try? await Task.sleep(for: Self.refusalPause)
      if hasStopped { return results }
      let again: [Importer.PutResult] = await attemptOnce(refused.map { page[$0] }, put)
      for (at, result) in zip(refused, again) { results[at] = result }
    }
  }

  private func attemptOnce(_ page: [ImportLine], _ put: PutLanes.PagePut) async
    -> [Importer.PutResult]
  {
    guard !hasStopped else {
      return page.map { _ in .failed("not sent, because the import has stopped", isPermanent: false)
      }
    }
    if let denial = state.withLock({ $0.denial }) { return page.map { _ in denial } }
    let start = ContinuousClock.now
    let results: [Importer.PutResult] = await put(page)
    let end = ContinuousClock.now
    state.withLock { state in
      for result in results {
        switch result {
        case .expired: break
        case .denied(_, affectsAll: true): state.denial = result
        case .failed(_, _, isOutage: true), .unknown(_, isOutage: true),
          .refused(_, isOutage: true):
          // Time that was spent waiting for input before this put does not count.
          let since = state.outageStart ?? max(start, state.lastResponse)
          state.outageStart = since
          if end - since >= limit { state.hasStopped = true }
        default:
          state.lastResponse = end
          state.outageStart = nil
        }
      }
    }
    return results
  }
}

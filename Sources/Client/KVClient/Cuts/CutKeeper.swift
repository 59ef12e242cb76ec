internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVLoop

/// Renews the cut of a read with several calls for as long as this object lives, and then releases
/// it. The timer runs on the client's event loop, so a caller that blocks cannot delay it.
final class CutKeeper: Sendable {
  private let renewer: Renewer

  /// - Parameter interval: For tests, which cannot wait for the standard interval.
  init(
    _ cut: ReadCut, _ client: Client, _ options: CallOptions,
    interval: TimeAmount = CutLimits.renewalInterval
  ) {
    let renewer = Renewer(cut, client, options)
    self.renewer = renewer
    // If the loop is overloaded, the cut can expire, which the next call reports.
    _ = client.loop.post { renewer.start(every: interval) }
  }

  deinit {
    let renewer: Renewer = renewer
    let cut: ReadCut? = renewer.cut.withLock { $0.take() }
    _ = renewer.client.loop.post { renewer.stop(releasing: cut) }
  }

  /// Replaces the cut with that of a later page. After `nil`, nothing is renewed or released.
  func update(_ cut: ReadCut?) { renewer.cut.withLock { $0 = cut } }

  /// Leaves the cut to the holder of a token, who gets its whole lifetime.
  func handOver() async {
    guard let cut: ReadCut = renewer.cut.withLock({ $0.take() }) else { return }
    _ = await renewer.client.perform(.renewCut(cut), renewer.options)
  }
}

/// The part of a `CutKeeper` that its timer retains. `timer` belongs to the loop's thread.
private final class Renewer: @unchecked Sendable {
  let cut: Locked<ReadCut?>
  let client: Client
  let options: CallOptions
  private var timer: LoopTimer?

  init(_ cut: ReadCut, _ client: Client, _ options: CallOptions) {
    self.cut = Locked(cut)
    self.client = client
    self.options = options
  }

  func start(every interval: TimeAmount) {
    timer = LoopTimer(loop: client.loop) { self.renew() }
    timer?.start(after: interval, every: interval)
  }

  func stop(releasing cut: ReadCut?) {
    timer.take()?.close()
    if let cut, cut.needsRelease { client.start(.releaseCut(cut), options) { _ in } }
  }

  private func renew() {
    guard let cut: ReadCut = cut.withLock({ $0 }) else { return stop(releasing: nil) }
    client.start(.renewCut(cut), options) { _ in }
  }
}

package import KVBase

extension Link {
  /// Describes the first violated invariant of this link, or `nil` if all hold. Cheap enough to run
  /// after every simulation step.
  ///
  /// - Parameter isAfterTick: The owner has just ticked every link at `now`, so no deadline may be
  ///   in the past. This catches an owner that forgets a link and would miss its deadline forever.
  package func brokenInvariant(now: Instant, isAfterTick: Bool = false) -> String? {
    brokenState(now: now) ?? (isAfterTick ? missedDeadline(now: now) : nil)
  }

  /// Describes a deadline that has passed without effect, or returns `nil`. Inspects the state
  /// directly instead of using `nextDeadline`, because a bug could be in `nextDeadline` itself.
  private func missedDeadline(now: Instant) -> String? {
    switch state {
    case .idle: return nil
    case .connecting(let giveUpAt):
      return giveUpAt <= now ? "still connecting \(now - giveUpAt) after the connect timeout" : nil
    case .greeting(let greeting):
      guard greeting.giveUpAt <= now else { return nil }
      return "still waiting for HELLO \(now - greeting.giveUpAt) after the timeout"
    case .ready(let ready):
      let limit = ready.silentSince + settings.silenceLimit
      guard ready.isMonitored, limit <= now else { return nil }
      return "still open \(now - limit) after the silence limit expired"
    case .draining(let draining):
      guard draining.giveUpAt <= now else { return nil }
      return "still draining \(now - draining.giveUpAt) after the drain deadline"
    case .backingOff(let until):
      guard settings.staysConnected, until <= now else { return nil }
      return "still backing off \(now - until) after the reconnect was due"
    }
  }

  private func brokenState(now: Instant) -> String? {
    switch state {
    case .connecting, .backingOff:
      if side == .accepted { return "an accepted link is in the dial-only state \(state)" }
    case .ready(let ready):
      if let problem = problem(with: ready, now) { return problem }
    case .greeting(let greeting):
      if greeting.giveUpAt > now + settings.helloTimeout {
        return "the HELLO deadline is more than \(settings.helloTimeout) away"
      }
    case .draining(let draining):
      if draining.giveUpAt > now + settings.drainLimit {
        return "the drain deadline is more than \(settings.drainLimit) away"
      }
    case .idle: break
    }
    if case .connecting(let giveUpAt) = state, giveUpAt > now + settings.connectTimeout {
      return "the connect deadline is more than \(settings.connectTimeout) away"
    }
    if case .backingOff(let until) = state, until > now + settings.longestBackoff {
      return "the back-off delay exceeds the maximum of \(settings.longestBackoff)"
    }
    return nil
  }

  private func problem(with ready: Ready, _ now: Instant) -> String? {
    if ready.since > now || ready.silentSince > now { return "a timestamp lies in the future" }
    if ready.silentSince < ready.since {
      return "the time of the last activity is earlier than the time the link became ready"
    }
    switch (side, ready.traffic) {
    case (.dialsAsClient, .client), (.dialsAsNode, .peerSender), (.accepted, .server),
      (.accepted, .peerReceiver):
      return nil
    default: return "the link's side \(side) does not match its traffic type \(ready.traffic)"
    }
  }
}

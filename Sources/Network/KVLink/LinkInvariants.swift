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
      return giveUpAt <= now
        ? "missed connect timeout: the link is still connecting \(now - giveUpAt) after the "
          + "deadline" : nil
    case .greeting(let greeting):
      guard greeting.giveUpAt <= now else { return nil }
      return "missed HELLO timeout: the link is still waiting \(now - greeting.giveUpAt) after the "
        + "deadline"
    case .ready(let ready):
      let limit = ready.silentSince + settings.silenceLimit
      guard ready.isMonitored, limit <= now else { return nil }
      return "missed liveness timeout: the silent link is still open \(now - limit) after the "
        + "deadline"
    case .draining(let draining):
      guard draining.giveUpAt <= now else { return nil }
      return "missed drain timeout: the link is still draining \(now - draining.giveUpAt) after "
        + "the deadline"
    case .backingOff(let until):
      guard settings.staysConnected, until <= now else { return nil }
      return "missed reconnect deadline: the link is still backing off \(now - until) after the "
        + "deadline"
    }
  }

  private func brokenState(now: Instant) -> String? {
    switch state {
    case .connecting, .backingOff:
      if side == .accepted { return "an inbound link is in the outbound-only state \(state)" }
    case .ready(let ready):
      if let problem = problem(with: ready, now) { return problem }
    case .greeting(let greeting):
      if greeting.giveUpAt > now + settings.helloTimeout {
        return "invalid HELLO deadline: it is in the future by more than the timeout of "
          + "\(settings.helloTimeout)"
      }
    case .draining(let draining):
      if draining.giveUpAt > now + settings.drainLimit {
        return "invalid drain deadline: it is in the future by more than the timeout of "
          + "\(settings.drainLimit)"
      }
    case .idle: break
    }
    if case .connecting(let giveUpAt) = state, giveUpAt > now + settings.connectTimeout {
      return "invalid connect deadline: it is in the future by more than the timeout of "
        + "\(settings.connectTimeout)"
    }
    if case .backingOff(let until) = state, until > now + settings.longestBackoff {
      return "the back-off delay exceeds the maximum of \(settings.longestBackoff)"
    }
    return nil
  }

  private func problem(with ready: Ready, _ now: Instant) -> String? {
    if ready.since > now || ready.silentSince > now {
      return "invalid link state: the time of the handshake or last activity is in the future"
    }
    if ready.silentSince < ready.since {
      return "invalid link state: the last activity is earlier than the end of the handshake"
    }
    switch (side, ready.traffic) {
    case (.dialsAsClient, .client), (.dialsAsNode, .peerSender), (.accepted, .server),
      (.accepted, .peerReceiver):
      return nil
    default:
      return "invalid link state: a link opened as '\(side)' cannot carry traffic of type "
        + "'\(ready.traffic)'"
    }
  }
}

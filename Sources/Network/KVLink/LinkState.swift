package import KVBase
package import KVWire

/// The data associated with the `greeting`, `ready` and `draining` states of a link.
extension Link {
  package struct Greeting: Hashable, Sendable {
    package var giveUpAt: Instant
    /// The role in the other side's HELLO, which the owner validates. `nil` until the HELLO
    /// arrives.
    package var peerRole: Hello.Role?
  }

  package struct Ready: Hashable, Sendable {
    package var since: Instant
    package var traffic: Traffic
    /// Whether liveness is monitored, so that silence closes the link.
    package var isMonitored: Bool
    /// The time of the last sign of life or the start of monitoring, whichever is later.
    package var silentSince: Instant
    package var pingedAt: Instant
  }

  package struct Draining: Hashable, Sendable {
    package var since: Instant
    package var giveUpAt: Instant
    package var traffic: Traffic
    /// The cause to report when the link ends.
    package var cause: LinkEnd.Cause
  }
}

extension Link {
  /// Lowers `earliest` to `nextDeadline`. Being `mutating` spares the caller a copy of the link.
  package mutating func mergeDeadline(into earliest: inout Instant?) {
    if let due = nextDeadline { earliest = min(earliest ?? due, due) }
  }
}

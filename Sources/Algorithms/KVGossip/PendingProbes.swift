internal import KVBase

/// A ping that has not been acknowledged yet.
struct Probe: Sendable {
  enum Purpose: Sendable {
    /// Checks whether the member is up.
    ///
    /// - `help`: The time at which to ask other members to probe it too. `nil` after they are
    ///   asked.
    /// - `missingNacks`: How many of the members that were asked have not responded yet.
    case detection(help: Instant?, missingNacks: Int)
    /// Checks whether a down member is back. A timeout changes nothing.
    case revival
    /// An indirect probe on behalf of another member.
    case request(of: NodeID, sequence: UInt32, GossipOutputs.Transport)
  }

  let sequence: UInt32
  let target: NodeID
  var sent: Instant
  var deadline: Instant
  var purpose: Purpose

  var due: Instant {
    if case .detection(let help?, _) = purpose { min(help, deadline) } else { deadline }
  }
}

/// The probes in flight, limited to `GossipLimits.openProbes`.
struct PendingProbes: Sendable {
  private var probes: [Probe] = []
  private var lastSequence: UInt32 = 0

  var nextDue: Instant { probes.map(\.due).min() ?? .distantFuture }

  /// Number of probes in flight on behalf of other members. They are limited to a quarter of
  /// `GossipLimits.openProbes`, which leaves room for this node's own probes.
  private var requests: Int {
    probes.count { if case .request = $0.purpose { true } else { false } }
  }

  /// Registers a probe and returns its sequence number, or `nil` if too many are in flight.
  mutating func open(
    _ target: NodeID, _ purpose: Probe.Purpose, deadline: Instant, now: Instant
  ) -> UInt32? {
    guard probes.count < GossipLimits.openProbes else { return nil }
    if case .request = purpose, requests >= GossipLimits.openProbes / 4 { return nil }
    lastSequence &+= 1
    probes.append(
      Probe(
        sequence: lastSequence, target: target, sent: now, deadline: deadline, purpose: purpose))
    return lastSequence
  }

  mutating func close(_ sequence: UInt32) -> Probe? {
    guard let at = probes.firstIndex(where: { $0.sequence == sequence }) else { return nil }
    return probes.remove(at: at)
  }

  mutating func cancelDetection(of target: NodeID) {
    probes.removeAll { if case .detection = $0.purpose { $0.target == target } else { false } }
  }

  /// Records a `nack`: a member that was asked to probe the target could not reach it either. The
  /// `nack` shows that this node still receives messages, so it is probably not at fault.
  mutating func nack(_ sequence: UInt32) {
    guard let at = probes.firstIndex(where: { $0.sequence == sequence }),
      case .detection(nil, let missing) = probes[at].purpose
    else { return }
    probes[at].purpose = .detection(help: nil, missingNacks: missing - 1)
  }

  /// Returns the probes for which other members must now be asked to probe the target. The caller
  /// then reports with `expectResponses` how many members it asked.
  mutating func dueForIndirectProbe(now: Instant) -> [Probe] {
    var due: [Probe] = []
    for at in probes.indices {
      guard case .detection(let help?, _) = probes[at].purpose, help <= now else { continue }
      probes[at].purpose = .detection(help: nil, missingNacks: 0)
      due.append(probes[at])
    }
    return due
  }

  /// Records how many members were asked to probe indirectly. Each is expected to send `ack` or
  /// `nack`.
  mutating func expectResponses(_ helpers: Int, about sequence: UInt32) {
    guard let at = probes.firstIndex(where: { $0.sequence == sequence }) else { return }
    probes[at].purpose = .detection(help: nil, missingNacks: helpers)
  }

  /// Removes and returns the probes that have passed their deadline.
  mutating func expired(now: Instant) -> [Probe] {
    let expired = probes.filter { $0.deadline <= now }
    if !expired.isEmpty { probes.removeAll { $0.deadline <= now } }
    return expired
  }

  mutating func postpone(by amount: TimeAmount) {
    for at in probes.indices { probes[at].deadline = probes[at].deadline + amount }
  }
}

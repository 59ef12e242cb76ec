internal import KVBase

/// A ping that is not answered yet.
struct Probe: Sendable {
  enum Purpose: Sendable {
    /// To know whether the member is up. `help`: when others are asked, too; `nil`: they were.
    case detection(help: Instant?, missingNacks: Int)
    /// To find one that is down there again: its silence says nothing new.
    case revival
    /// For another member.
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

struct OpenProbes: Sendable {
  private var probes: [Probe] = []
  private var lastSequence: UInt32 = 0

  var nextDue: Instant { probes.map(\.due).min() ?? .distantFuture }

  /// For others: they leave room for this node's own.
  private var requests: Int {
    probes.count { if case .request = $0.purpose { true } else { false } }
  }

  /// The sequence number of the ping; `nil`: there are too many.
  mutating func open(
    _ target: NodeID, _ purpose: Probe.Purpose, deadline: Instant, now: Instant
  ) -> UInt32? {
    guard probes.count < Limits.openProbes else { return nil }
    if case .request = purpose, requests >= Limits.openProbes / 4 { return nil }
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

  /// A helper did not reach the member either: so this node's silence is not its own fault.
  mutating func nack(_ sequence: UInt32) {
    guard let at = probes.firstIndex(where: { $0.sequence == sequence }),
      case .detection(nil, let missing) = probes[at].purpose
    else { return }
    probes[at].purpose = .detection(help: nil, missingNacks: missing - 1)
  }

  /// Those for which others are to be asked now: see `asked`.
  mutating func needingHelp(now: Instant) -> [Probe] {
    var due: [Probe] = []
    for at in probes.indices {
      guard case .detection(let help?, _) = probes[at].purpose, help <= now else { continue }
      probes[at].purpose = .detection(help: nil, missingNacks: 0)
      due.append(probes[at])
    }
    return due
  }

  /// So many have been asked, and are to say `ack` or `nack`.
  mutating func asked(_ helpers: Int, about sequence: UInt32) {
    guard let at = probes.firstIndex(where: { $0.sequence == sequence }) else { return }
    probes[at].purpose = .detection(help: nil, missingNacks: helpers)
  }

  /// Takes out those that were not answered in time.
  mutating func expired(now: Instant) -> [Probe] {
    let expired = probes.filter { $0.deadline <= now }
    if !expired.isEmpty { probes.removeAll { $0.deadline <= now } }
    return expired
  }

  mutating func postpone(by amount: TimeAmount) {
    for at in probes.indices { probes[at].deadline = probes[at].deadline + amount }
  }
}

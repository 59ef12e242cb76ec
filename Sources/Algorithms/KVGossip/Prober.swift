internal import KVBase

/// Schedules this node's probes and handles their acknowledgements and timeouts (SWIM §3.1,
/// Lifeguard §IV.A).
struct Prober: Sendable {
  enum Action: Sendable {
    case ping(NodeID, sequence: UInt32, by: GossipOutputs.Transport)
    /// Ask other members to probe the target. Report how many were asked with `expectResponses`.
    case probeIndirectly(about: NodeID, sequence: UInt32)
    /// Suspect the member, because it responded to neither direct nor indirect probes.
    case suspect(NodeID)
    /// Report to the requester of an indirect probe that the target did not respond.
    case nack(to: NodeID, sequence: UInt32, by: GossipOutputs.Transport)
  }

  var settings: GossipSettings
  private var schedule = ProbeSchedule()
  private var probes = PendingProbes()
  private var health: LocalHealth
  private var nextProbe = Instant.zero
  private var nextRevival = Instant.zero

  init(_ settings: GossipSettings) {
    self.settings = settings
    health = LocalHealth(isUsed: settings.usesLifeguard)
  }

  var nextDeadline: Instant { min(nextProbe, nextRevival, probes.nextDue) }

  mutating func begin(now: Instant, _ random: inout SeededRandom) {
    // Add jitter, so that nodes that start together do not probe in lockstep.
    nextProbe = now + random.amount(from: .zero, to: settings.probeInterval)
    nextRevival = now + settings.downProbeInterval
  }

  mutating func set(_ members: [NodeID], _ random: inout SeededRandom) {
    schedule.set(members, &random)
  }

  mutating func postpone(by amount: TimeAmount) { probes.postpone(by: amount) }
  mutating func cancelDetection(of target: NodeID) { probes.cancelDetection(of: target) }
  mutating func suspectedByOthers() { health.note(.suspectedByOthers) }

  mutating func tick(
    _ table: borrowing MemberTable, now: Instant, _ random: inout SeededRandom,
    into actions: inout [Action]
  ) {
    for probe in probes.dueForIndirectProbe(now: now) {
      // Also probe over TCP. A response over TCP alone shows that datagrams are being lost.
      actions.append(.ping(probe.target, sequence: probe.sequence, by: .link))
      actions.append(.probeIndirectly(about: probe.target, sequence: probe.sequence))
    }
    for probe in probes.expired(now: now) { expire(probe, into: &actions) }
    if nextProbe <= now {
      nextProbe = now + health.scaled(settings.probeInterval)
      if let target = nextTarget(table, &random) { detect(target, now: now, into: &actions) }
    }
    if nextRevival <= now {
      nextRevival = now + settings.downProbeInterval
      if let target = table.randomDownMember(&random) {
        open(target, .revival, deadline: now + settings.indirectTimeout, now: now, into: &actions)
      }
    }
  }

  private mutating func nextTarget(
    _ table: borrowing MemberTable, _ random: inout SeededRandom
  ) -> NodeID? {
    for _ in 0..<schedule.count {
      guard let node = schedule.advance(&random), let at = table.position(of: node) else {
        continue
      }
      if !table.members[at].isDown { return node }
    }
    return nil
  }

  /// Starts a probe to check whether a member is up, unless too many probes are in flight.
  mutating func detect(_ target: NodeID, now: Instant, into actions: inout [Action]) {
    let help = now + health.scaled(settings.directTimeout)
    open(
      target, .detection(help: help, missingNacks: 0),
      deadline: now + health.scaled(settings.indirectTimeout), now: now, into: &actions)
  }

  /// Starts an indirect probe on behalf of `asker`, unless too many probes are in flight.
  mutating func probe(
    _ target: NodeID, for asker: NodeID, sequence: UInt32, by transport: GossipOutputs.Transport,
    now: Instant, into actions: inout [Action]
  ) {
    open(
      target, .request(of: asker, sequence: sequence, transport),
      deadline: now + settings.directTimeout, now: now, into: &actions)
  }

  private mutating func open(
    _ target: NodeID, _ purpose: Probe.Purpose, deadline: Instant, now: Instant,
    into actions: inout [Action]
  ) {
    guard let sequence = probes.open(target, purpose, deadline: deadline, now: now) else { return }
    actions.append(.ping(target, sequence: sequence, by: .datagram))
  }

  mutating func expectResponses(_ helpers: Int, about sequence: UInt32) {
    probes.expectResponses(helpers, about: sequence)
  }

  /// Handles an acknowledgement. Returns the matching probe, or `nil` if it is no longer pending.
  mutating func acknowledged(_ sequence: UInt32) -> Probe? {
    guard let probe = probes.close(sequence) else { return nil }
    if case .request = probe.purpose { return probe }
    health.note(.probeSucceeded)
    return probe
  }

  mutating func nack(_ sequence: UInt32) { probes.nack(sequence) }

  private mutating func expire(_ probe: Probe, into actions: inout [Action]) {
    switch probe.purpose {
    case .revival: break
    case .request(let asker, let sequence, let transport):
      actions.append(.nack(to: asker, sequence: sequence, by: transport))
    case .detection(let help, let missingNacks):
      if help != nil || missingNacks > 0 { health.note(.probeFailed) }
      actions.append(.suspect(probe.target))
    }
  }
}

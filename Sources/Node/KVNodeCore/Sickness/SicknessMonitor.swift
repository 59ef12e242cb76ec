internal import KVBase
internal import KVNodeContract
internal import KVWire

/// Decides whether this node is sick, which means that it has a lasting `Symptom`, and learns which
/// peers are sick. No safety rule depends on the result.
///
/// Each node diagnoses only itself, by comparing its `Vitals` with those of its peers. A node with
/// good vitals sends none, so a peer without a recent notice counts as fast. A broken link needs a
/// witness, so a node also sends its vitals while a peer reports a missing connection.
struct SicknessMonitor: Sendable {
  private static var interval: TimeAmount { .milliseconds(500) }
  private static var noticeLifetime: TimeAmount { .seconds(3) }
  /// A symptom must last this long, so that the peers can report it too if it affects all of them.
  private static var confirmationTime: TimeAmount { .seconds(3) }
  /// A sick node must be free of symptoms for this long. A relapse doubles the time, unless the
  /// node has been healthy for the longest one.
  private static var recoveryTimes: ClosedRange<TimeAmount> {
    .seconds(10)...TimeAmount.seconds(300)
  }

  /// The current symptom, however short.
  private var observed: (kind: Alarm.Kind, since: Instant)?
  /// The last symptom that was confirmed, until the node has recovered.
  private var symptom: Symptom?
  private var lastConfirmed: Instant = .zero
  private var recoveryTime: TimeAmount = SicknessMonitor.recoveryTimes.lowerBound
  private var recoveredAt: Instant?
  /// At most one for each peer.
  private var notices: [(notice: VitalsNotice, until: Instant)] = []
  private var wasReporting: Bool = false
  private(set) var nextUpdate: Instant = .zero

  /// The nodes that each peer has recently reported as unreachable.
  var unreachableByPeer: [NodeID: [NodeID]] {
    notices.reduce(into: [:]) { $0[$1.notice.from] = $1.notice.vitals.unreachable }
  }

  mutating func receive(_ notice: VitalsNotice, now: Instant) {
    notices.removeAll { $0.notice.from == notice.from }
    notices.append((notice, now + Self.noticeLifetime))
  }

  /// Returns the sick nodes, if they differ from those in `status`.
  mutating func update(
    _ own: OwnVitals, _ status: NodeStatus, now: Instant, _ outputs: inout NodeOutputs
  ) -> WorkerInput? {
    nextUpdate = now + Self.interval
    notices.removeAll { $0.until <= now }
    let reachable: [NodeID] = status.peers.peers.map(\.node).filter {
      !own.network.unreachable.contains($0)
    }
    let peers: [Vitals] = reachable.map { node in
      notices.first { $0.notice.from == node }?.notice.vitals
        ?? Vitals(unreachable: own.network.unreachable)
    }
    let found: Symptom? = Symptom.diagnose(own, peers: peers, known: symptom?.kind)
    observe(found, isBusy: own.isBusy, now: now, &outputs)
    report(own, status, &outputs)

    var sick: [NodeID] = notices.filter { $0.notice.condition != .healthy }.map(\.notice.from)
    var cutOff: [NodeID] = notices.filter { $0.notice.condition == .cutOff }.map(\.notice.from)
    // The other end of a broken link is sick too, but its notices do not arrive.
    if case .brokenLinks(let ends)? = symptom { cutOff += [status.node] + ends }
    if symptom != nil { sick += [status.node] + cutOff }
    sick = Set(sick).sorted()
    cutOff = Set(cutOff).sorted()
    guard sick != status.peers.sick || cutOff != status.peers.cutOff else { return nil }
    return NodeCoreFault.sickLeaderStays.isPlanted ? nil : .sick(sick, cutOff: cutOff)
  }

  private mutating func observe(
    _ found: Symptom?, isBusy: Bool, now: Instant, _ outputs: inout NodeOutputs
  ) {
    // The load of a busy node would follow the leaders, and make the next node appear slow.
    let isExcused: Bool = isBusy && symptom == nil && found?.kind != .linkBroken
    if observed?.kind != found?.kind || isExcused { observed = found.map { ($0.kind, now) } }
    if let found, let observed,
      found.kind == symptom?.kind || now - observed.since >= Self.confirmationTime
    {
      if symptom == nil {
        let longest: TimeAmount = Self.recoveryTimes.upperBound
        let isRelapse: Bool = recoveredAt.map { now - $0 < longest } ?? false
        recoveryTime = isRelapse ? min(recoveryTime * 2, longest) : Self.recoveryTimes.lowerBound
      }
      if found.kind != symptom?.kind { outputs.events.append(.note(.warning, found.message)) }
      symptom = found
      lastConfirmed = now
    } else if now - lastConfirmed >= recoveryTime, let ended: Symptom = symptom.take() {
      recoveredAt = now
      let text: String = "alarm \(ended.kind.name) cleared: this node may lead again"
      outputs.events.append(.note(.info, text))
    }
  }

  /// One more notice follows the last relevant one, so that the peers need not wait for its expiry.
  private mutating func report(_ own: OwnVitals, _ status: NodeStatus, _ outputs: inout NodeOutputs)
  {
    // The past waits of a sick node are not typical, and must not excuse the next slow node.
    var vitals: Vitals = own.network
    vitals.syncTime = symptom == nil ? own.syncs.peak : own.syncs.recent
    vitals.pauseTime = symptom == nil ? own.pauses.peak : own.pauses.recent
    let condition: VitalsNotice.Condition =
      symptom.map { $0.kind == .linkBroken ? .cutOff : .slow } ?? .healthy
    let isWitness: Bool = notices.contains { !$0.notice.vitals.unreachable.isEmpty }
    let isReporting: Bool = symptom != nil || isWitness || Symptom.dependsOn(vitals)
    guard exchange(&wasReporting, with: isReporting) || isReporting else { return }
    for peer in status.peers.peers {
      guard let connection: ConnectionID = peer.connection else { continue }
      let notice = VitalsNotice(
        from: status.node, to: peer.node, vitals: vitals, condition: condition)
      outputs.peerFrames.append(notice, on: connection)
    }
  }

  /// While a disk is stalled, that alarm hides the one about a slow disk.
  func alarm(_ status: NodeStatus) -> Alarm? {
    guard status.isDiskStalled else { return symptom.map { Alarm($0.kind, $0.message) } }
    return Alarm(.diskStalled, "disk stalled: log writes do not complete; check the disk")
  }

  /// Returns the error for a request that another replica can serve, if it might wait on this node.
  /// A slow network is left to the clients, because some of them may be near this node.
  func refusal(on node: NodeID, isStalled: Bool) -> Failure? {
    if isStalled { return Refusals.slowDisk(on: node, syncTime: nil) }
    switch symptom {
    case .slowDisk(let time)?: return Refusals.slowDisk(on: node, syncTime: time)
    case .slowCPU?:
      // Clients already avoid a node that gives this cause.
      return Failure(
        .unavailable, .overloaded, notStarted: true,
        "the CPU is too slow on node \(node.rawValue)", cause: .slowDisk)
    case .brokenLinks?, .slowNetwork?, nil: return nil
    }
  }
}

import KVBase
import Testing

@testable import KVGossip

/// One node's failure detector. The test plays the other members.
private struct Stage {
  var core: GossipCore
  var now = Instant.zero
  var sent: [(to: NodeID, transport: GossipOutputs.Transport, message: GossipMessage)] = []
  var addresses: [String] = []
  var outputs = GossipOutputs()

  init(members: Int = 3, reserved: UInt64 = 0, isAnnounced: Bool = true) throws {
    core = GossipCore(
      node: NodeID(1), directoryID: 1, address: "n1:1", software: "s", incarnation: reserved,
      random: SeededRandom(seed: 5))
    core.set(
      clusterID: 9,
      (2...members).map {
        GossipMember(node: NodeID(UInt32($0)), directoryID: UInt64($0), address: "n\($0):1")
      }, now: now)
    guard isAnnounced else { return }
    try run(milliseconds: 10)
    core.persisted(incarnation: try #require(outputs.incarnation))
    try run(milliseconds: 10)
  }

  /// Calls `tick` as a node does.
  mutating func run(milliseconds: UInt64) throws {
    for _ in 0..<milliseconds / 10 {
      now = now + .milliseconds(10)
      try tick()
    }
  }

  mutating func tick() throws {
    core.tick(now: Now(instant: now, wallMilliseconds: 0), into: &outputs)
    try collect()
  }

  private mutating func collect() throws {
    for message in outputs.messages {
      addresses.append(message.address)
      sent.append((message.to, message.transport, try GossipMessage(decoding: message.payload)))
    }
    outputs.messages = []
  }

  mutating func receive(
    from node: UInt32, _ body: GossipMessage.Body, _ updates: [MemberUpdate] = [],
    cluster: UInt64 = 9, directoryID: UInt64? = nil,
    by transport: GossipOutputs.Transport = .datagram
  ) throws {
    let message = GossipMessage(
      clusterID: cluster, from: NodeID(node), directoryID: directoryID ?? UInt64(node), body: body,
      updates: updates)
    try core.receive(
      message.encoded, by: transport, now: Now(instant: now, wallMilliseconds: 0), into: &outputs)
    try collect()
  }

  func liveness(_ node: UInt32) -> Liveness? { core.status(of: NodeID(node))?.liveness }

  /// The node's update about itself in a message.
  static func own(_ message: GossipMessage) -> MemberUpdate? {
    message.updates.first { $0.node == NodeID(1) }
  }

  mutating func answerAll(but silent: UInt32? = nil) throws {
    let asked = sent
    sent = []
    for (to, transport, message) in asked where to.rawValue != silent {
      guard case .ping(let sequence, _, _) = message.body else { continue }
      try receive(
        from: to.rawValue, .ack(sequence: sequence, GossipMessage.Vitals()), by: transport)
    }
  }
}

private func accusation(_ node: UInt32, _ incarnation: UInt64, by: UInt32 = 2) -> MemberUpdate {
  MemberUpdate(
    node: NodeID(node), directoryID: UInt64(node), incarnation: incarnation,
    claim: .suspect(by: [NodeID(by)]))
}

@Suite struct GossipCoreTests {
  // MARK: Identities

  @Test func aPingForAnotherNodeOrDataDirectoryIsNotAnswered() throws {
    var stage = try Stage()
    stage.sent = []
    try stage.receive(from: 2, .ping(sequence: 1, target: NodeID(3), directoryID: 3))
    try stage.receive(from: 2, .ping(sequence: 1, target: NodeID(1), directoryID: 8))
    #expect(stage.sent.isEmpty)
    try stage.receive(from: 2, .ping(sequence: 1, target: NodeID(1), directoryID: 1))
    #expect(stage.sent.count == 1)
  }

  /// Two clusters that reuse each other's addresses must not merge.
  @Test func anotherClusterIsIgnored() throws {
    var stage = try Stage()
    stage.sent = []
    let ping = GossipMessage.Body.ping(sequence: 1, target: NodeID(1), directoryID: 1)
    try stage.receive(from: 2, ping, [accusation(3, 5)], cluster: 10)
    #expect(stage.sent.isEmpty)
    #expect(stage.liveness(2) == .unknown)
    #expect(stage.liveness(3) == .unknown)
  }

  @Test func anotherDataDirectoryOfAMemberIsIgnored() throws {
    var stage = try Stage()
    stage.sent = []
    let ping = GossipMessage.Body.ping(sequence: 1, target: NodeID(1), directoryID: 1)
    try stage.receive(from: 2, ping, [accusation(3, 5)], directoryID: 77)
    #expect(stage.sent.isEmpty)
    #expect(stage.liveness(3) == .unknown)
  }

  /// SWIM §4.2: a message from a member does not refute a suspicion. Only a higher incarnation
  /// number does.
  @Test(arguments: [MemberUpdate.Claim.suspect(by: [NodeID(3)]), .down(by: NodeID(3))])
  func aMemberIsNotUpAgainUntilItRefutes(claim: MemberUpdate.Claim) throws {
    var stage = try Stage()
    let update = MemberUpdate(node: NodeID(2), directoryID: 2, incarnation: 4, claim: claim)
    try stage.receive(from: 3, .updates, [update])
    let before = stage.liveness(2)
    try stage.receive(from: 2, .ping(sequence: 1, target: NodeID(1), directoryID: 1))
    #expect(stage.liveness(2) == before)
    let up = MemberUpdate(
      node: NodeID(2), directoryID: 2, incarnation: 5, claim: .up(address: "n2:1", software: ""))
    try stage.receive(from: 2, .updates, [up])
    #expect(stage.liveness(2) == .up)
  }

  // MARK: Incarnation numbers

  @Test func anIncarnationNumberIsPersistedOnlyOnce() throws {
    var stage = try Stage(isAnnounced: false)
    try stage.run(milliseconds: 10)
    #expect(stage.outputs.incarnation != nil)
    stage.outputs.incarnation = nil
    try stage.run(milliseconds: 500)
    #expect(stage.outputs.incarnation == nil, "the first write is still pending")
  }

  /// The node has lost its stored incarnation number, and other members remember a higher one.
  @Test func anIncarnationFromAnEarlierRunIsSuperseded() throws {
    var stage = try Stage()
    stage.sent = []
    func up(_ number: UInt64, at address: String) -> MemberUpdate {
      MemberUpdate(
        node: NodeID(1), directoryID: 1, incarnation: number,
        claim: .up(address: address, software: "s"))
    }
    let ping = GossipMessage.Body.ping(sequence: 1, target: NodeID(1), directoryID: 1)
    try stage.receive(from: 2, ping, [up(1, at: "n1:1")])
    #expect(stage.sent.allSatisfy { [nil, 1].contains(Stage.own($0.message)?.incarnation) })
    try stage.receive(from: 2, ping, [up(50, at: "elsewhere:1")])
    #expect(stage.sent.compactMap { Stage.own($0.message) }.last == up(51, at: "n1:1"))
  }

  /// No correct member is that far ahead, and refuting the claim could exhaust the numbers.
  @Test func anImplausibleIncarnationIsNotRefuted() throws {
    var stage = try Stage()
    stage.outputs.incarnation = nil
    try stage.receive(from: 2, .updates, [accusation(1, 1 << 61)])
    try stage.run(milliseconds: 100)
    #expect(stage.outputs.incarnation == nil)
    let up = MemberUpdate(
      node: NodeID(3), directoryID: 3, incarnation: 7, claim: .up(address: "n3:1", software: ""))
    try stage.receive(from: 3, .updates, [up])
    try stage.receive(from: 2, .updates, [accusation(3, 1 << 61)])
    #expect(stage.liveness(3) == .up)
  }

  @Test func anyReportedClockAndLoadCanBeShown() throws {
    var stage = try Stage()
    stage.sent = []
    try stage.run(milliseconds: 400)
    let vitals = GossipMessage.Vitals(wallMilliseconds: .max, load: .max)
    for (to, _, message) in stage.sent {
      guard case .ping(let sequence, _, _) = message.body else { continue }
      try stage.receive(from: to.rawValue, .ack(sequence: sequence, vitals))
    }
    let status = try #require(stage.core.members.first { $0.clockAheadMilliseconds != nil })
    #expect(status.load == 1000 && (status.clockAheadMilliseconds ?? 0) > 0)
  }

  @Test func nothingIsAnnouncedBeforeItsNumberIsDurable() throws {
    var stage = try Stage(reserved: 40, isAnnounced: false)
    try stage.run(milliseconds: 1000)
    #expect(stage.sent.allSatisfy { Stage.own($0.message) == nil })
    let number = try #require(stage.outputs.incarnation)
    stage.core.persisted(incarnation: number)
    stage.sent = []
    try stage.run(milliseconds: 300)
    let own = try #require(stage.sent.compactMap { Stage.own($0.message) }.first)
    #expect(own.incarnation == 41, "the disk had 40, so the node may have used that number")
    #expect(number >= own.incarnation)
  }

  /// SWIM §4.2: only the member itself refutes a claim about it.
  @Test func aSuspicionOfItselfIsRefuted() throws {
    var stage = try Stage()
    stage.sent = []
    try stage.receive(
      from: 2, .ping(sequence: 1, target: NodeID(1), directoryID: 1), [accusation(1, 1)])
    let own = try #require(stage.sent.compactMap { Stage.own($0.message) }.first)
    #expect(own.incarnation == 2)
    #expect(own.claim == .up(address: "n1:1", software: "s"))
  }

  @Test func aRefutationIsRepeatedToAMemberThatMissedIt() throws {
    var stage = try Stage()
    try stage.receive(from: 2, .updates, [accusation(1, 1)])
    try stage.run(milliseconds: 2000)
    stage.sent = []
    try stage.receive(
      from: 3, .ping(sequence: 1, target: NodeID(1), directoryID: 1), [accusation(1, 1)])
    #expect(stage.sent.compactMap { Stage.own($0.message)?.incarnation } == [2])
  }

  /// The node persists a new incarnation number only after it has used up the reserved ones.
  @Test func aRefutationBeyondTheDurableNumbersWaits() throws {
    var stage = try Stage()
    stage.outputs.incarnation = nil
    stage.sent = []
    try stage.receive(from: 2, .updates, [accusation(1, 5000)])
    let number = try #require(stage.outputs.incarnation)
    #expect(number > 5000)
    try stage.run(milliseconds: 300)
    #expect(stage.sent.allSatisfy { (Stage.own($0.message)?.incarnation ?? 0) < 5000 })
    stage.core.persisted(incarnation: number)
    try stage.run(milliseconds: 300)
    #expect(stage.sent.contains { Stage.own($0.message)?.incarnation == 5001 })
  }

  // MARK: Probes

  /// SWIM §3.1: a silent member is probed directly and indirectly before it is suspected. Here it
  /// is also probed over its link.
  @Test func aSilentMemberIsProbedIndirectlyAndOverItsLinkThenSuspectedThenDown() throws {
    var stage = try Stage(members: 4)
    for _ in 0..<20 {
      try stage.run(milliseconds: 50)
      try stage.answerAll()
    }
    #expect([2, 3, 4].allSatisfy { stage.liveness($0) == .up })
    var requests = 0
    var pingsByLink = 0
    var action: [Liveness] = []
    for _ in 0..<100 {
      try stage.run(milliseconds: 50)
      for (to, transport, message) in stage.sent {
        if case .pingRequest(_, NodeID(4), _) = message.body { requests += 1 }
        if case .ping = message.body, to == NodeID(4), transport == .link { pingsByLink += 1 }
      }
      if let now = stage.liveness(4), now != action.last { action.append(now) }
      try stage.answerAll(but: 4)
    }
    #expect(action == [.up, .suspect, .down])
    #expect(requests > 0 && pingsByLink > 0)
    #expect(stage.liveness(2) == .up)
  }

  @Test func aMemberThatAnswersOverItsLinkIsUp() throws {
    var stage = try Stage(members: 3)
    for _ in 0..<100 {
      try stage.run(milliseconds: 50)
      stage.sent.removeAll { $0.to == NodeID(3) && $0.transport == .datagram }
      try stage.answerAll()
    }
    #expect(stage.liveness(3) == .up)
    #expect(stage.core.status(of: NodeID(3))?.losesDatagrams == true)
    #expect(stage.core.status(of: NodeID(2))?.losesDatagrams == false)
    #expect(stage.outputs.losingDatagrams.contains(NodeID(3)))
  }

  /// In an indirect probe, Lifeguard's nack shows the requester that the helper is alive.
  @Test func anIndirectProbeIsAnsweredWithAnAckOrANack() throws {
    var stage = try Stage()
    stage.sent = []
    try stage.receive(from: 2, .pingRequest(sequence: 70, target: NodeID(3), directoryID: 3))
    let ping = try #require(stage.sent.first)
    #expect(ping.to == NodeID(3))
    guard case .ping(let sequence, _, _) = ping.message.body else {
      Issue.record("\(ping.message.body) is not a ping")
      return
    }
    try stage.receive(from: 3, .ack(sequence: sequence, GossipMessage.Vitals(load: 4)))
    #expect(stage.sent.last?.message.body == .ack(sequence: 70, GossipMessage.Vitals(load: 4)))
    try stage.receive(from: 2, .pingRequest(sequence: 71, target: NodeID(3), directoryID: 3))
    try stage.run(milliseconds: 200)
    #expect(stage.sent.contains { $0.to == NodeID(2) && $0.message.body == .nack(sequence: 71) })
  }

  /// Lifeguard §IV.C: a node that probes a suspected member informs it of the suspicion.
  @Test func aSuspectedMemberIsInformed() throws {
    var stage = try Stage()
    try stage.receive(from: 2, .updates, [accusation(3, 1)])
    stage.sent = []
    try stage.run(milliseconds: 600)
    let pings = stage.sent.filter {
      if case .ping(_, NodeID(3), _) = $0.message.body { true } else { false }
    }
    #expect(!pings.isEmpty)
    #expect(pings.allSatisfy { $0.message.updates.contains { $0.node == NodeID(3) } })
  }

  /// A process that resumes after a long pause finds that all of its deadlines have passed.
  @Test func aNodeThatWasPausedAccusesNoMemberForThePause() throws {
    var stage = try Stage(members: 4)
    for _ in 0..<20 {
      try stage.run(milliseconds: 50)
      try stage.answerAll()
    }
    try stage.receive(from: 2, .updates, [accusation(3, 1)])
    try stage.run(milliseconds: 200)
    stage.now = stage.now + .seconds(60)
    try stage.tick()
    #expect(stage.liveness(3) == .suspect)
    #expect(stage.liveness(2) == .up)
    try stage.run(milliseconds: 10_000)
    #expect(stage.liveness(3) == .down, "the suspicion was never refuted")
  }

  // MARK: Dissemination

  /// A full state exchange may be outdated, so a member that it lists as down gets time to refute.
  @Test func aDownMemberOfAnExchangeIsSuspected() throws {
    var stage = try Stage()
    let down = MemberUpdate(
      node: NodeID(3), directoryID: 3, incarnation: 4, claim: .down(by: NodeID(2)))
    try stage.receive(from: 2, .exchange(isResponse: true), [down], by: .link)
    #expect(stage.liveness(3) == .suspect)
    try stage.receive(from: 2, .updates, [down])
    #expect(stage.liveness(3) == .down)
  }

  @Test func aStoppingNodeAnnouncesThatItIsDownAndDoesNotRefuteIt() throws {
    var stage = try Stage()
    stage.core.stop(into: &stage.outputs)
    stage.sent = []
    try stage.tick()
    let said = try #require(stage.sent.compactMap { Stage.own($0.message) }.first)
    #expect(said.claim == .down(by: NodeID(1)))
    try stage.receive(from: 2, .ping(sequence: 1, target: NodeID(1), directoryID: 1), [said])
    try stage.run(milliseconds: 300)
    #expect(stage.sent.compactMap { Stage.own($0.message) }.allSatisfy { $0 == said })

    var other = try Stage()
    let stopped = MemberUpdate(
      node: NodeID(2), directoryID: 2, incarnation: 1, claim: .down(by: NodeID(2)))
    try other.receive(from: 3, .updates, [stopped])
    #expect(other.liveness(2) == .stopped)
  }

  @Test func aMemberThatMovedIsFoundByItsAnnouncementOrTheMap() throws {
    var stage = try Stage()
    let moved = MemberUpdate(
      node: NodeID(2), directoryID: 2, incarnation: 9, claim: .up(address: "new:1", software: ""))
    try stage.receive(from: 3, .updates, [moved])
    #expect(stage.core.address(of: NodeID(2)) == "new:1")
    #expect(stage.outputs.moved == [NodeID(2)])

    // A later address in the cluster map takes precedence.
    let later = GossipMember(node: NodeID(2), directoryID: 2, address: "later:1")
    stage.core.set(clusterID: 9, [later], now: stage.now)
    #expect(stage.core.address(of: NodeID(2)) == "later:1")
  }

  @Test(arguments: [false, true]) func aSeedIsTriedUnlessTheAddressIsFixed(isFixed: Bool) throws {
    var stage = try Stage()
    let member = GossipMember(
      node: NodeID(9), directoryID: 9, address: "old:1", isAddressFixed: isFixed, seed: "seed:1")
    stage.core.set(clusterID: 9, [member], now: stage.now)
    stage.addresses = []
    try stage.run(milliseconds: 500)
    #expect(stage.addresses.contains("old:1"))
    #expect(stage.addresses.contains("seed:1") == !isFixed)
  }

  @Test func anExchangeIsAnsweredWithTheFullState() throws {
    var stage = try Stage()
    try stage.receive(from: 2, .updates, [accusation(3, 4)])
    stage.sent = []
    try stage.receive(from: 2, .exchange(isResponse: false), by: .link)
    let answer = try #require(stage.sent.first { $0.message.body == .exchange(isResponse: true) })
    #expect(answer.to == NodeID(2) && answer.transport == .link)
    #expect(Set(answer.message.updates.map(\.node)) == [NodeID(1), NodeID(3)])
    stage.sent = []
    try stage.receive(from: 2, .exchange(isResponse: true), by: .link)
    try stage.receive(from: 2, .exchange(isResponse: false))
    #expect(stage.sent.isEmpty, "neither a response nor an exchange in a datagram is answered")
  }
}

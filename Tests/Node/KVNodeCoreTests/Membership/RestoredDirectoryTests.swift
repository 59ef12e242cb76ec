import KVBase
import KVCommand
import KVLog
import KVState
import KVWire
import Testing

@testable import KVHost
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Tests data directories that are older copies, run twice, or are declared lost while they run.
@Suite struct RestoredDirectoryTests {
  private static func starts(_ all: [(nonce: UInt64, logEnd: UInt64)]) -> RecentStarts {
    var starts = RecentStarts()
    for start in all { starts.recordStart(nonce: start.nonce, logEnd: LogPosition(start.logEnd)) }
    return starts
  }

  /// A peer that has seen node 3 in its second start, at position 500.
  private struct Peer {
    var watch = RollbackDetector(DirectoryLineage())
    var outputs = NodeOutputs()

    init() {
      _ = refusal([(1, 0), (2, 100)])
      receive(.position, 500)
    }

    mutating func receive(_ type: FrameType, _ number: UInt64) {
      var writer = ByteWriter()
      writer.append(number)
      let frame = Frame(type: type, stream: 0, payload: writer.take())
      watch.receive(frame, from: NodeID(3), directoryID: 7, now: .zero)
    }

    mutating func refusal(
      _ all: [(nonce: UInt64, logEnd: UInt64)], isOpen: Bool = false, after: TimeAmount = .zero
    ) -> Goaway.Reason? {
      var hello = Hello(
        role: .node, clusterID: 1, creationDigest: 1, node: NodeID(3), directoryID: 7,
        isEmptyNode: false, software: "")
      hello.starts = starts(all)
      let verdict = watch.validate(
        hello, open: isOpen ? [ConnectionID(1)] : [], now: Instant.zero + after, &outputs)
      guard case .refused(let goaway) = verdict else { return nil }
      return goaway.reason
    }
  }

  @Test func aCopyIsRefusedRegardlessOfItsWritesAndRestarts() {
    var peer = Peer()
    // The copies were taken before the second start, or during the second run.
    #expect(peer.refusal([(1, 0), (9, 100)]) == .rolledBack)
    #expect(peer.refusal([(1, 0), (9, 100), (10, 9000)]) == .rolledBack)
    #expect(peer.refusal([(1, 0), (2, 100), (9, 499)]) == .rolledBack)
    #expect(peer.refusal([(1, 0), (2, 100), (9, 499), (10, 9000)]) == .rolledBack)
    #expect(peer.refusal([(1, 0), (2, 100), (3, 500)]) == nil)
  }

  @Test func delayedFramesAndUnseenStartsRefuseNoRunningProcess() {
    var peer = Peer()
    _ = peer.refusal([(1, 0)])
    peer.receive(.position, 200)
    #expect(peer.watch.lineage.peers.map(\.position) == [LogPosition(500)])
    #expect(peer.refusal([(1, 0), (2, 100)], isOpen: true) == nil)
    #expect(peer.refusal([(1, 0), (2, 100)] + (3...200).map { ($0, 500) }) == nil)
  }

  @Test(arguments: [true, false])
  func aSecondProcessIsRefusedOnlyIfTheFirstResponds(answers: Bool) {
    var peer = Peer()
    let second: [(UInt64, UInt64)] = [(1, 0), (2, 100), (3, 500)]
    #expect(peer.refusal(second, isOpen: true) == .cannotValidateYet)
    #expect(peer.outputs.frames.map(\.type) == [.ping])
    // The response to an earlier PING proves nothing.
    peer.receive(.pong, answers ? 3 : 77)
    #expect(peer.refusal(second, isOpen: true, after: .seconds(1)) == (answers ? .rolledBack : nil))
    peer.receive(.position, 600)
    #expect(peer.refusal([(1, 0), (2, 100)]) == (answers ? nil : .rolledBack))
  }

  /// This peer was down, so it accepts a copy that another peer refuses. Then the original starts.
  @Test func aCopyThatHasWrittenNothingDoesNotDisplaceTheOriginal() throws {
    var peer = Peer()
    let copy: [(UInt64, UInt64)] = [(1, 0), (2, 100), (8, 500)]
    #expect(peer.refusal(copy) == nil)
    peer.watch = RollbackDetector(try DirectoryLineage(decoding: Bytes(peer.watch.lineage.encoded)))
    #expect(peer.refusal([(1, 0), (2, 100), (9, 700)]) == nil)
    peer.receive(.position, 800)
    #expect(peer.refusal(copy) == .rolledBack)
  }

  /// This peer joined while the node was down, so it sees the copy before the original.
  @Test func aCopyThatIsSeenFirstDoesNotDisplaceTheOriginal() {
    var peer = Peer()
    peer.watch = RollbackDetector(DirectoryLineage())
    let copy: [(UInt64, UInt64)] = [(1, 0), (8, 100)]
    #expect(peer.refusal(copy) == nil)
    #expect(peer.refusal([(1, 0), (2, 100), (9, 700)]) == nil)
    peer.receive(.position, 800)
    #expect(peer.refusal(copy) == .rolledBack)
  }

  /// Without a saved position, a peer that restarts could not refuse a copy.
  @Test func theFirstPositionIsSavedAtOnce() {
    var peer = Peer()
    peer.watch = RollbackDetector(DirectoryLineage())
    _ = peer.refusal([(1, 0)])
    peer.watch.saveIfDue(now: .zero, &peer.outputs)
    peer.watch.saved()
    peer.receive(.position, 800)
    peer.watch.saveIfDue(now: .zero, &peer.outputs)
    #expect(peer.outputs.lineage?.peers.map(\.position) == [LogPosition(800)])
  }

  /// The near peer may know too little to notice a copy, and would form a quorum with it.
  @Test func aStartingNodeWaitsForTheHandshakeOfADistantPeer() {
    var peers = PeerDirectory(random: SeededRandom(seed: 1))
    var outputs = NodeOutputs()
    let hello = Hello(
      role: .node, clusterID: 1, creationDigest: 1, node: NodeID(3), directoryID: 7,
      isEmptyNode: false, software: "")
    _ = peers.set([(NodeID(1), "a:1"), (NodeID(2), "b:1")], hello: hello, now: .zero, &outputs)
    var participation = Participation(waitsForPeers: true)
    participation.peerChecked(NodeID(1), hasAccepted: true)
    let starts = ([0, 1600, 2000] as [UInt64]).map {
      participation.startIfReady(peers, now: .zero + .milliseconds($0))
    }
    #expect(starts == [false, false, true])
  }

  @Test func aCopyFinishesNoRequest() {
    var participation = Participation(waitsForPeers: false)
    participation.fence(because: "a copy", .rolledBack, now: .zero)
    #expect(!participation.runsReplicas && participation.exitReason(now: .zero) == "a copy")
  }

  @Test func theFileHasAFixedFormatAndDamageIsDetected() throws {
    var lineage = Peer().watch.lineage
    lineage.starts = Self.starts([(5, 6)])
    lineage.fencedBecause = "x"
    let bytes = lineage.encoded
    let expected = """
      01 0000000000000001 0000000000000005 0000000000000006 0001 00000003 0000000000000007
      0000000000000002 0000000000000002 00000000000001f4 0001 78
      """
    let written = bytes.dropLast(8).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    #expect(written == expected.filter(\.isHexDigit))
    #expect(try DirectoryLineage(decoding: Bytes(bytes)) == lineage)
    for at in bytes.indices {
      var damaged = bytes
      damaged[at] ^= 1
      #expect(throws: WireError.self) { try DirectoryLineage(decoding: Bytes(damaged)) }
    }
  }

  // MARK: Whole nodes

  private func formed() throws -> TestCluster {
    let cluster = try TestCluster(
      partitions: 1, adjust: { $0.lineage.starts = Self.starts([(1, 0)]) })
    try cluster.run(milliseconds: 1_000)
    return cluster
  }

  private func serves(_ cluster: TestCluster, _ at: Int) throws -> Bool {
    let reply = try #require(try cluster.roundTrip(at, cluster.get("a", .stale)))
    if case .failed = reply { return false } else { return true }
  }

  @Test func aCopyWaitsForThePeerThatCanDetectIt() throws {
    let cluster = try formed()
    try cluster.setDown(2)
    // Node 2 loses its record of node 3, and node 1 is slow to respond.
    let end = cluster.nodes[1].log.end
    try cluster.restart(1) { $0.lineage.starts.recordStart(nonce: 2, logEnd: end) }
    var sent = 0
    cluster.loses = { from, to, frame in
      if from == 2, frame.type == .peer { sent += 1 }
      return from == 2 && to == 0
    }
    try cluster.restart(2) { $0.lineage.starts.recordStart(nonce: 2, logEnd: .zero) }
    try cluster.run(milliseconds: 900)
    #expect(try sent == 0 && !serves(cluster, 2))
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: 3_000)
    #expect(cluster.nodes[2].fatal?.contains("older copy") == true)
    #expect(cluster.nodes[2].core.lineage.fencedBecause != nil)
  }

  /// Otherwise the peer could count the node's vote, and later accept a directory that lacks it.
  @Test func aNodeReportsItsLogPositionBeforeAnyPeerMessage() throws {
    let cluster = try formed()
    let leader = try #require(cluster.leader(of: "a"))
    let peer = (leader + 1) % 3
    try cluster.setDown(peer)
    // The leader has just sent its latest position report.
    _ = try cluster.roundTrip(leader, cluster.put("a", "1"))
    var sent: [FrameType] = []
    cluster.loses = { from, to, frame in
      if from == leader, to == peer { sent.append(frame.type) }
      return false
    }
    let end = cluster.nodes[peer].log.end
    try cluster.restart(peer) { $0.lineage.starts.recordStart(nonce: 2, logEnd: end) }
    try cluster.run(milliseconds: 200)
    #expect(sent.first { $0 == .position || $0 == .peer } == .position)
  }

  @Test func aNodeThatStartsIsolatedServesStaleReadsAfterASecond() throws {
    let cluster = try formed()
    cluster.loses = { from, to, _ in from == 2 || to == 2 }
    let end = cluster.nodes[2].log.end
    try cluster.restart(2) { $0.lineage.starts.recordStart(nonce: 2, logEnd: end) }
    #expect(try !serves(cluster, 2))
    try cluster.run(milliseconds: 1_020)
    #expect(try serves(cluster, 2))
  }

  /// The node learns of it from the map or from its peers' refusals.
  @Test(arguments: [true, false])
  func aRunningNodeThatIsDeclaredLostStopsServingAtOnce(getsMap: Bool) throws {
    let cluster = try formed()
    #expect(try serves(cluster, 2))
    cluster.loses = { _, to, frame in !getsMap && to == 2 && frame.type == .peer }
    let leader = try #require(cluster.leader(of: GroupID.meta))
    let replace = cluster.mutation(.meta(.replaceMember(NodeID(3), directoryID: 3000)))
    _ = try cluster.roundTrip(leader, replace, timeout: 100)
    try cluster.run(milliseconds: 100)
    #expect(try !serves(cluster, 2))
    try cluster.run(milliseconds: 1_100)
    #expect(cluster.nodes[2].fatal?.contains("\(DirectoryAdvice.setAside)") == true)
  }
}

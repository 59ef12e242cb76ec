import KVBase
import KVCommand
import KVWire
import Testing

@testable import KVHost
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// The messages about missing founders, differing flags and the liveness of members.
@Suite struct StartupLogTests {
  @Test(arguments: [
    (3, 3, "all 3"), (4, 3, "3 of the 4"), (5, 4, "4 of the 5"), (6, 4, "4 of the first 5"),
  ])
  func theLogStatesHowManyFoundersAreNeeded(_ count: Int, _ needed: Int, _ text: String) throws {
    let cluster = try TestCluster(nodes: count, partitions: 1, down: needed - 1..<count)
    try cluster.run(milliseconds: 1_200)
    let expected =
      "a new cluster starts only when \(text) founders in --peers are running; no connection to "
      + "these nodes: n\(needed) ("
    #expect(cluster.nodes[0].notes.last?.hasPrefix(expected) == true, "\(cluster.nodes[0].notes)")
    #expect(!cluster.nodes[0].map.isBootstrapped)
    try cluster.setUp(needed - 1)
    try cluster.run(milliseconds: 2_000)
    #expect(cluster.nodes[0].map.isBootstrapped)
  }

  private static let founder = TestCluster.configuration(1, of: 3, partitions: 4)

  /// Returns the message with which `membership` refuses a node 2 whose flags `adjust` changes.
  private func refusal(
    by membership: Membership = Membership(founder, isBlank: true, map: .empty),
    _ adjust: (inout NodeConfiguration) -> Void
  ) throws -> String {
    var other = TestCluster.configuration(2, of: 3, partitions: 4)
    adjust(&other)
    let hello = Membership(other, isBlank: true, map: .empty).hello
    return try #require(membership.problem(withDialed: hello, expected: NodeID(2))).message
  }

  @Test func aMismatchNamesOnlyTheFlagsThatDiffer() throws {
    let changes: [(String, (inout NodeConfiguration) -> Void)] = [
      (
        "--partitions: node 2 has --partitions 8, but node 1 has --partitions 4.",
        { $0.partitions = 8 }
      ),
      ("--replication: node 2 has --replication 1,", { $0.replication = 1 }),
      ("--mode: node 2 has --mode ap, but node 1 has --mode cp.", { $0.defaultMode = .ap }),
      ("--tls-mode: node 2 has --tls-mode require,", { $0.security.mode = .require }),
      ("--peers ids: node 2 has the --peers ids 1, 2, but", { $0.members.removeLast() }),
      (
        "--partitions and --mode: ",
        {
          $0.partitions = 1
          $0.defaultMode = .ap
        }
      ),
    ]
    for (expected, change) in changes {
      let message = try refusal(change)
      #expect(message.contains("were started with different \(expected)"), "\(message)")
    }
    var zoned = Self.founder
    for at in 0..<3 { zoned.members[at].zone = "z\(at)" }
    let membership = Membership(zoned, isBlank: true, map: .empty)
    #expect(try refusal(by: membership) { _ in }.contains("--zones: node 2 has no --zones,"))
    let renamed = try refusal(by: membership) { $0.members[0].zone = "east" }
    #expect(renamed.contains("--zones: node 2 has other --zones, but node 1 has --zones 1=z0,"))
  }

  @Test(arguments: [1, 2, 8, 16, 64], [TLSMode.off, .require])
  func aLateFounderIsComparedWithTheFlagsThatCreatedTheCluster(count: Int, mode: TLSMode) throws {
    var restarted = TestCluster.configuration(1, of: 1, partitions: 32)
    restarted.recordedDigest = Self.founder.creationDigest
    let map = Bootstrap.map(Self.founder, clusterID: 7) { _ in 0 }
    let message = try refusal(by: Membership(restarted, isBlank: false, map: map)) {
      $0.partitions = count
      $0.security.mode = mode
    }
    #expect(
      message.hasSuffix(
        "different --partitions: node 2 has --partitions \(count), but node 1 has --partitions 4. "
          + "Use the same values on all nodes"), "\(message)")
  }

  @Test func aMemberThatFailsAndReturnsIsLogged() throws {
    // The test cluster drops datagrams, which nodes with certificates do not use.
    let cluster = try TestCluster(partitions: 1) { $0.security.mode = .accept }
    try cluster.run(milliseconds: 2_000)
    try cluster.setDown(2)
    try cluster.run(milliseconds: 3_000)
    #expect(cluster.nodes[0].warnings.count { $0.hasPrefix("node 3 is down") } == 1)
    try cluster.restart(2)
    try cluster.run(milliseconds: 3_000)
    let states = cluster.nodes[0].notes.filter { $0.hasPrefix("node 3 is ") }
    #expect(states.map { $0.dropFirst(10).prefix { $0 != ":" } } == ["up", "suspect", "up"])
  }

  @Test func aFlappingMemberIsSummarizedWithoutHidingOthers() {
    var log = LivenessLog()
    var events = [NodeEvent]()
    for count in 0..<100 {
      log.changed(NodeID(2), to: count.isMultiple(of: 2) ? .suspect : .up, now: .zero, &events)
    }
    log.changed(NodeID(3), to: .stopped, now: .zero, &events)
    for seconds: UInt64 in [29, 30, 60] { log.tick(now: .zero + .seconds(seconds), &events) }
    log.changed(NodeID(2), to: .up, now: .zero + .seconds(61), &events)
    let lines = events.compactMap { if case .note(_, let text) = $0 { text } else { nil } }
    #expect(
      Array(lines.dropFirst(6)) == [
        "node 3 is down: it announced its shutdown", "node 2 is up (100 changes in 30 s)",
        "node 2 is up",
      ])
  }
}

import Foundation
import Glibc
import JepsenHistory
import JepsenNetwork
import KVBase
import TestSupport
import Testing

@testable import JepsenCluster
@testable import JepsenCrash
@testable import JepsenRun
@testable import JepsenSupport

/// A system whose nodes only sleep.
private struct Sleepers: SystemUnderTest {
  var nodes: Int
  /// The script that each node runs.
  var script = "exec sleep 3600"

  var name: String { "sleepers" }
  var hasDirectedPorts: Bool { true }
  var hasFramedLinks: Bool { false }

  func launch(_ node: Int, _ layout: Layout) -> Launch {
    Launch(command: ["/bin/sh", "-c", script], environment: ["NODE": "\(node)"])
  }
  func connect(client number: Int, _ layout: Layout) async throws -> any SystemClient {
    throw ClusterFailure("nothing listens")
  }
  var leading: Int? = 2
  var hasLeaders = true
  var memberControl: (any MemberControl)?
  func leader(of key: String) async -> Int? { leading }
  func healthProblem() async -> String? { nil }
  func inspect(_ layout: Layout, _ stalls: StallMonitor) async -> [Verdict] { [] }
  func close() async {}
}

/// Accepts every membership change, and executes none.
private struct IdleControl: MemberControl {
  func admit(_ node: Int) {}
  func dismiss(_ node: Int) {}
  func remove(_ node: Int) {}
  func declareLost(directoryID: UInt64, of node: Int) {}
  func setReplication(_ factor: Int) {}
  func view() -> MemberView? {
    MemberView(
      epoch: 1, members: [1: .init(directoryID: 7, replicas: 4)], moves: 0, isStable: true)
  }
  func replicas(on node: Int) -> Int? { 4 }
  func holders(of key: String) -> [Int]? { nil }
  var exitsAfterRemoval: [ExpectedExit] { [] }
  var exitsAfterFailedJoin: [ExpectedExit] { [] }
}

@Suite(.ownProcess) struct NemesisStageTests {
  private func withStage(
    _ system: Sleepers, _ body: (LocalCluster) async throws -> Void
  ) async throws {
    let temporary = try TemporaryDirectory()
    let folder = temporary.path + "/folder"
    let stage = try LocalCluster.prepare(
      folder: folder, system: system.nodes, hasDirectedPorts: true, hasFramedLinks: false,
      hasSeparatePeerPorts: false, usesFaultLibrary: false)
    try await stage.start(system)
    stage.startMonitor(clock: RunClock(), hotKey: "k")
    do {
      try await body(stage)
    } catch {
      await stage.shutDown()
      throw error
    }
    await stage.shutDown()
    for node in stage.nodes { #expect(!node.isRunning) }
  }

  private func inject(_ stage: LocalCluster, _ action: FaultAction, milliseconds: Int) async
    -> FaultRecord
  {
    let plan = FaultPlan(
      nemesis: "test", startMilliseconds: 0, lengthMilliseconds: milliseconds, action: action,
      seed: 1)
    var injection = FaultInjection(cluster: stage, plan: plan, clock: RunClock())
    return await injection.execute()
  }

  @Test func aMembershipChangeThatTheMapDoesNotShowHadNoEffect() async throws {
    try await withStage(Sleepers(nodes: 2, memberControl: IdleControl())) { stage in
      for (kind, node) in [
        (MemberChange.Kind.join, 2), (.remove, 1), (.replace, 1), (.replicate, 0),
      ] {
        let change = MemberChange(kind: kind, node: node, factor: 3)
        let effect = await MemberOperation(change, on: stage, within: .zero).execute()
        #expect(!effect.tookEffect && effect.proof.hasPrefix("did not complete"), "\(effect)")
      }
    }
  }

  @Test func anAbsentNodeIsNeitherHitNorStarted() async throws {
    try await withStage(Sleepers(nodes: 3)) { stage in
      stage.node(1).isPresent = false
      _ = await stage.node(1).terminate(by: SIGKILL)
      #expect(
        await inject(stage, .kill(.explicit([1])), milliseconds: 1).reason == "n1 was not a member")
      #expect(await inject(stage, .kill(.follower(0)), milliseconds: 1).nodes == [3])
      #expect(await stage.heal().status == .passed)
      #expect(!stage.node(1).isRunning)
    }
  }

  @Test func withoutLeadersAVictimIsDrawn() async throws {
    try await withStage(Sleepers(nodes: 3, leading: nil, hasLeaders: false)) { stage in
      for choice in [NodeChoice.leader, .follower(0)] {
        let record = await inject(stage, .kill(choice), milliseconds: 100)
        try #require(record.tookEffect && record.nodes.count == 1, "\(record)")
        #expect(record.reason.hasSuffix("so n\(record.nodes[0]) was chosen at random"))
        #expect(record.scheduleLine.contains("kill n\(record.nodes[0])"))
      }
    }
  }

  @Test func aKilledNodeIsVerifiedDeadAndRestarted() async throws {
    try await withStage(Sleepers(nodes: 3)) { stage in
      let before = stage.node(2).pid
      let record = await inject(stage, .kill(.leader), milliseconds: 200)
      #expect(record.tookEffect && record.nodes == [2], "\(record)")
      #expect(record.proof.contains("exited with signal 9, restarted"))
      #expect(stage.node(2).pid != nil && stage.node(2).pid != before)
      #expect(stage.unexpectedExits().isEmpty)
      let conditions = stage.nodeStates.filter { $0.node == 2 }.map(\.condition)
      #expect(conditions.contains(.down), "\(conditions)")
    }
  }

  @Test func aPausedNodeIsVerifiedStoppedAndResumed() async throws {
    try await withStage(Sleepers(nodes: 2)) { stage in
      let record = await inject(stage, .pause(.explicit([1])), milliseconds: 300)
      #expect(record.tookEffect, "\(record)")
      // The process is sleeping or about to sleep.
      let state = try #require(stage.node(1).processState)
      #expect("SR".contains(state))
    }
  }

  @Test func aPauseThatDidNotLastHadNoEffect() async throws {
    try await withStage(Sleepers(nodes: 2)) { stage in
      let pid = try #require(stage.node(1).pid)
      async let record = inject(stage, .pause(.explicit([1])), milliseconds: 2_000)
      while stage.node(1).processState != "T" { try await Task.sleep(for: .milliseconds(5)) }
      kill(pid, SIGCONT)
      #expect(await !record.tookEffect)
    }
  }

  @Test func healingRestartsAndResumesAllNodes() async throws {
    try await withStage(Sleepers(nodes: 3)) { stage in
      stage.node(1).pause()
      _ = await stage.node(3).terminate(by: SIGKILL)
      _ = stage.linkRules.addLayer([Link(NodeLink(from: 1, to: 2)): .cut])
      #expect(await stage.healthProblem() != nil)
      let verdict = await stage.heal()
      #expect(verdict.status == .passed && verdict.name == "heals", "\(verdict)")
      #expect(stage.node(1).processState != "T" && stage.node(3).isRunning)
      #expect(!stage.linkRules.rule(Link(NodeLink(from: 1, to: 2))).isCut)
      #expect(stage.unexpectedExits().isEmpty)
    }
  }

  @Test func aCutWithoutTrafficHadNoEffect() async throws {
    try await withStage(Sleepers(nodes: 2)) { stage in
      let record = await inject(stage, .partition(.isolate(.explicit([1]))), milliseconds: 200)
      #expect(!record.tookEffect)
    }
  }

  @Test func aNodeThatExitsByItselfIsDetected() async throws {
    let ends = "[ $NODE = 2 ] && sleep 0.3 && echo said last && exit 7; exec sleep 3600"
    try await withStage(Sleepers(nodes: 3, script: ends)) { stage in
      try await Task.sleep(for: .milliseconds(800))
      let found = stage.unexpectedExits()
      #expect(
        found.count == 1
          && found.first?.text.contains("n2 exited unexpectedly (exit code 7)") == true)
      #expect(found.first?.text.contains("said last") == true)
      #expect(found.first?.isViolation == false)
    }
  }

  @Test func aNodeThatTrapsIsAViolation() async throws {
    let ends = "[ $NODE = 2 ] && sleep 0.3 && kill -ABRT $$; exec sleep 3600"
    try await withStage(Sleepers(nodes: 2, script: ends)) { stage in
      try await Task.sleep(for: .milliseconds(800))
      #expect(stage.unexpectedExits().map(\.isViolation) == [true])
    }
  }

  @Test func anExpectedExitIsNotAFinding() async throws {
    let ends = "[ $NODE = 2 ] && sleep 0.3 && exit 7; exec sleep 3600"
    try await withStage(Sleepers(nodes: 3, script: ends)) { stage in
      stage.node(2).allowExits(
        "it may", expecting: [ExpectedExit(code: 7, message: "")])
      try await Task.sleep(for: .milliseconds(800))
      stage.node(2).disallowExits()
      #expect(stage.unexpectedExits().isEmpty)
      #expect(stage.node(2).allowedExitStatus == .code(7))
    }
  }

  /// Even during a fault, a trap, an unexpected exit code or an unexpected last message is a
  /// finding.
  @Test(arguments: [
    ("kill -ABRT $$", ""), ("exit 6", ""), ("echo all is well && exit 7", "the disk is full"),
  ])
  func anExitThatTheFaultDoesNotExplainIsAViolation(_ script: String, _ message: String)
    async throws
  {
    let ends = "[ $NODE = 2 ] && sleep 0.3 && \(script); exec sleep 3600"
    try await withStage(Sleepers(nodes: 2, script: ends)) { stage in
      stage.node(2).allowExits(
        "its disk was full", expecting: [ExpectedExit(code: 7, message: message)])
      try await Task.sleep(for: .milliseconds(800))
      stage.node(2).disallowExits()
      let found = stage.unexpectedExits()
      #expect(
        found.map(\.isViolation) == [true] && stage.node(2).allowedExitStatus == nil, "\(found)")
      #expect(found.first?.text.contains("but its exit status (") == true)
      #expect(found.first?.text.contains("allowed to exit because its disk was full") == true)
    }
  }

  @Test func aFaultForTheLeaderDoesNotHitAnotherNode() async throws {
    var system = Sleepers(nodes: 3)
    system.leading = nil
    try await withStage(system) { stage in
      let before = (1...3).map { stage.node($0).pid }
      let record = await inject(stage, .kill(.leader), milliseconds: 100)
      #expect(!record.tookEffect && record.nodes == [] && record.summary.hasPrefix("skipped"))
      #expect((1...3).map { stage.node($0).pid } == before)
    }
  }

  @Test func aRecordExplainsTheChoiceOfItsVictim() async throws {
    try await withStage(Sleepers(nodes: 3)) { stage in
      let killed = await inject(stage, .kill(.leader), milliseconds: 100)
      #expect(
        killed.nodes == [2]
          && killed.reason.hasPrefix("n2 was the leader for key k, according to a status"))
      #expect(killed.jsonLine.contains("\"reason\":\"n2 was the leader"))
      let paused = await inject(stage, .pause(.explicit([1])), milliseconds: 100)
      #expect(paused.reason == "chosen at random")
    }
  }

  @Test func aScheduleIsExecutedAndLogged() async throws {
    try await withStage(Sleepers(nodes: 3)) { stage in
      let records = await stage.runNemeses(
        ["kill-all"], seconds: 4, seed: 5, clock: RunClock(), hotKey: "k")
      #expect(records.count == 1 && records.allSatisfy { $0.tookEffect })
      let log = Scratch.read(stage.layout.folder + "/faults.jsonl").split(separator: "\n")
      #expect(log.map(String.init) == records.map(\.jsonLine))
      #expect(log.first?.contains("\"nodes\":[1,2,3]") == true)
    }
  }
}

@Suite(.ownProcess) struct LinkRuleStackTests {
  @Test func layeredRulesCombineAndAreRemovedIndependently() {
    let rules = Locked<[Link: LinkRule]>([:])
    let board = LinkRuleStack(
      apply: { rule, link in rules.withLock { $0[link] = rule } }, count: { _ in LinkCounters() })
    let one = Link(NodeLink(from: 1, to: 2))
    let other = Link(NodeLink(from: 2, to: 1))
    var slow = LinkRule()
    slow.delayNanoseconds = 5
    let cut = board.addLayer([one: .cut, other: .cut])
    let late = board.addLayer([one: slow])
    #expect(rules.withLock { $0[one]?.isCut == true && $0[one]?.delayNanoseconds == 5 })
    board.removeLayer(cut)
    #expect(rules.withLock { $0[one]?.isCut == false && $0[one]?.delayNanoseconds == 5 })
    #expect(rules.withLock { $0[other] == .open })
    board.replace(late, with: [other: slow])
    #expect(rules.withLock { $0[one] == .open && $0[other]?.delayNanoseconds == 5 })
    board.removeAllLayers()
    #expect(rules.withLock { $0[other] == .open })
    board.removeLayer(late)
  }

  @Test func aReservedPortCanBeListenedOnRepeatedly() throws {
    let held = try HeldPort.next()
    #expect(held.port < 32_768)
    #expect(!RawSocket.connects(to: held.port))
    for _ in 0..<2 {
      let server = try #require(TestListener(port: held.port))
      #expect(RawSocket.connects(to: held.port))
      server.stop()
    }
    // Another search for a free port does not return it.
    let other = try HeldPort.next()
    #expect(other.port != held.port)
  }

  @Test func aTimelineJoinsEqualSamples() {
    var timeline = Timeline(nodes: 2)
    timeline.note(1, .leader, at: 10)
    timeline.note(2, .follower, at: 10)
    timeline.note(1, .leader, at: 20)
    timeline.note(1, .down, at: 30)
    timeline.note(1, .down, at: 40)
    let states = timeline.states.filter { $0.node == 1 }
    #expect(states.map(\.condition) == [.leader, .down])
    #expect(states.map(\.startNanoseconds) == [10, 30])
    #expect(states.map(\.endNanoseconds) == [30, 40])
  }
}

/// Listens on a port as a server does.
private final class TestListener {
  private let descriptor: Int32

  init?(port: UInt16) {
    descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    var yes: Int32 = 1
    unsafe setsockopt(
      descriptor, SOL_SOCKET, SO_REUSEADDR, &yes, socklen_t(MemoryLayout<Int32>.size))
    let made = descriptor
    let status = unsafe LoopbackAddress.with(port: port) { unsafe bind(made, $0, $1) }
    guard status == 0, listen(descriptor, 8) == 0 else { return nil }
  }

  func stop() { close(descriptor) }
}

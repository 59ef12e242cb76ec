import Foundation
import JepsenHistory
import KVBase
import KVCommandLine
import KVWire
import TestSupport
import Testing

@testable import JepsenCluster

@Suite struct SystemTests {
  // MARK: JSON, base 64 and HTTP

  @Test func jsonResponsesAreParsed() throws {
    let text = #"""
      {"a": [1, -2, "x\n\"é\u00e9", null], "b": {"c": true, "d": {}}, "e": "12", "f": 1.5}
      """#
    let value = try JSON(parsing: text.utf8)
    #expect(value["a"]?.list == [.integer(1), .integer(-2), .text("x\n\"éé"), .null])
    #expect(value["b"]?["c"] == .bool(true) && value["b"]?["d"] == .object([] as [JSON.Member]))
    #expect(value["e"]?.integer == 12 && value["f"] == .number(1.5) && value["g"] == nil)
  }

  @Test func base64IsEncodedAndDecoded() {
    var random = SeededRandom(seed: 6)
    for count in 0..<40 {
      let bytes = (0..<count).map { _ in UInt8(random.below(256)) }
      let text = Encodings.base64(bytes)
      #expect(text == Data(bytes).base64EncodedString())
      #expect(Encodings.bytes(base64: text) == bytes)
    }
    #expect(Encodings.bytes(base64: "a?") == nil)
  }

  /// Feeds a response to the parser in pieces.
  private func response(_ text: String, pieces: Int) -> HTTPResponseParser.Progress {
    var response = HTTPResponseParser()
    let bytes = Array(text.utf8)
    var last = HTTPResponseParser.Progress.more
    for start in stride(from: 0, to: bytes.count, by: pieces) {
      guard case .more = last else { break }
      last = response.feed(Bytes(Array(bytes[start..<min(start + pieces, bytes.count)])))
    }
    return last
  }

  @Test(arguments: [
    "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello",
    "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n3;x=y\r\nllo\r\n0\r\n\r\n",
  ])
  func responsesAreParsedInPieces(text: String) {
    for pieces in [1, 2, 3, 7, 1000] {
      guard case .complete(let found) = response(text, pieces: pieces) else {
        Issue.record("incomplete in pieces of \(pieces)")
        continue
      }
      #expect(found.status == 200 && found.body == Array("hello".utf8))
    }
    for count in 1..<text.utf8.count - 5 {
      guard case .more = response(String(text.prefix(count)), pieces: 1000) else { continue }
    }
  }

  @Test(arguments: [
    "nonsense\r\n\r\n", "HTTP/1.1 200 OK\r\n\r\n", "HTTP/1.1 200 OK\r\ncontent-length: -1\r\n\r\n",
    "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\nxyz\r\n",
  ])
  func malformedResponsesAreDetected(text: String) {
    guard case .broken = response(text, pieces: 1000) else {
      Issue.record("\(text) was accepted")
      return
    }
  }

  // MARK: The nodes' reports of their internal state

  private func inspect(_ files: [String]) throws -> [Inspection] {
    var events = KVEvents()
    let temporary = try TemporaryDirectory()
    for (position, text) in files.enumerated() {
      let path = temporary.path + "/\(position)"
      try text.write(toFile: path, atomically: true, encoding: .utf8)
      events.read(path, node: position + 1)
    }
    return events.inspections
  }

  private func role(_ node: Int, _ role: String, term: Int) -> String {
    "{\"time_ms\":1,\"node\":\(node),\"event\":\"role\",\"group\":7,\"role\":\"\(role)\","
      + "\"term\":\(term),\"leader\":null}\n"
  }

  private func commit(_ node: Int, _ index: Int) -> String {
    "{\"time_ms\":1,\"node\":\(node),\"event\":\"committed\",\"group\":7,\"index\":\(index)}\n"
  }

  @Test func consistentEventsPass() throws {
    let first = role(1, "leader", term: 2) + commit(1, 4) + commit(1, 5) + "{\"torn"
    // The node restarts, takes a role, and reports a lower commit index.
    let second =
      role(2, "follower", term: 2) + commit(2, 5) + role(2, "follower", term: 2) + commit(2, 3)
      + role(2, "leader", term: 3)
    let found = try inspect([first, second])
    #expect(found.count == 2 && found.allSatisfy { $0.isPassed && $0.couldCheck })
  }

  @Test func twoLeadersOfATermAreFound() throws {
    let found = try inspect([role(1, "leader", term: 2), role(2, "leader", term: 2)])
    #expect(!found[0].isPassed && found[0].couldCheck && found[0].text.contains("term 2"))
  }

  @Test func aDecreasingCommitIndexIsFound() throws {
    let found = try inspect([role(1, "leader", term: 2) + commit(1, 4) + commit(1, 3)])
    #expect(!found[1].isPassed && found[1].couldCheck)
  }

  @Test func silentNodesProveNothing() throws {
    let found = try inspect([role(1, "leader", term: 2), ""])
    #expect(found.allSatisfy { !$0.couldCheck && !$0.isPassed })
  }

  private func report(
    _ node: UInt32, leads: Bool, applied: UInt64, digest: UInt64, leader: UInt32 = 1
  ) -> NodeReport {
    let group = NodeReport.Group(
      group: GroupID(4), role: leads ? .leader : .follower, term: Term(3), leader: NodeID(leader),
      commit: LogIndex(applied), applied: LogIndex(applied), last: LogIndex(applied),
      base: LogIndex(0), digest: digest)
    return NodeReport(
      node: NodeID(node), directoryID: 1, clusterID: 1, epoch: Epoch(1), version: "1",
      uptimeMilliseconds: 1, logBytes: 0, stateBytes: 0, clientConnections: 0, groups: [group],
      peers: [])
  }

  @Test func equalCopiesHaveConverged() {
    let reports = KVReports([
      report(1, leads: true, applied: 9, digest: 5), report(2, leads: false, applied: 9, digest: 5),
    ])
    #expect(reports.convergence.isPassed && reports.agreement.isPassed)
    #expect(reports.leaderProblem == nil && reports.committed[GroupID(4)] == LogIndex(9))
  }

  @Test func unequalCopiesHaveNotConverged() {
    let digests = KVReports([
      report(1, leads: true, applied: 9, digest: 5), report(2, leads: false, applied: 9, digest: 6),
    ])
    #expect(digests.hasUnequalDigests && !digests.convergence.isPassed)
    let behind = KVReports([
      report(1, leads: true, applied: 9, digest: 5), report(2, leads: false, applied: 8, digest: 5),
    ])
    #expect(!behind.hasUnequalDigests && !behind.convergence.isPassed)
  }

  @Test func aMissingCopyIsFound() {
    let two = [
      report(1, leads: true, applied: 9, digest: 5), report(2, leads: false, applied: 9, digest: 5),
    ]
    let short = KVReports(two, copies: 3)
    #expect(!short.convergence.isPassed)
    #expect(short.convergence.text.contains("2 of 3 replicas, on n1, n2"))
    #expect(KVReports(two, copies: 2).convergence.isPassed)
    // Compare with the map: all copies match, one is missing, and one is left over.
    let before = [[NodeID]](repeating: [], count: Int(two[0].groups[0].group.rawValue))
    let nodes = two.map(\.node)
    #expect(KVReports(two).placement(before + [nodes]).isPassed)
    #expect(!KVReports(two).placement(before + [nodes + [NodeID(9)]]).isPassed)
    #expect(!KVReports(two).placement(before + [[nodes[0]]]).isPassed)
    #expect(!KVReports([], copies: 3).convergence.isPassed && !KVReports([]).convergence.isPassed)
  }

  /// Runs the final checks with a limit of 3 s. Each query takes a second, and returns the next
  /// state of node 2. The last state lasts.
  private func finalChecks(isBusy: Bool = false, _ states: [NodeReport?]) async -> [Verdict.Status]
  {
    let monitor = StallMonitor()
    var states = states
    let leader = report(1, leads: true, applied: 9, digest: 5)
    let verdicts = await KVReports.verdicts(ClusterWait(.seconds(3), monitor)) {
      monitor.add(isBusy ? .stalledSecond : .usableSecond)
      let state = states.count > 1 ? states.removeFirst() : states[0]
      let reports = KVReports([leader, state].compactMap(\.self), copies: 2)
      return (reports, state == nil ? [2] : [], [[], [], [], [], [NodeID(1), NodeID(2)]])
    }
    return verdicts.map(\.status)
  }

  @Test func theFinalChecksWaitForAnElection() async {
    let electing = report(2, leads: false, applied: 9, digest: 5, leader: 0)
    let following = report(2, leads: false, applied: 9, digest: 5)
    #expect(await finalChecks([electing, nil, following]) == [.passed, .passed, .passed])
    #expect(await finalChecks([electing]) == [.passed, .violated, .passed])
    #expect(await finalChecks(isBusy: true, [electing]) == [.passed, .unknown, .passed])
    #expect(await finalChecks([nil]) == [.unknown, .unknown, .unknown])
  }

  @Test func aBusyMachineExcusesLagButNotDivergence() async {
    let behind = report(2, leads: false, applied: 8, digest: 4)
    let diverged = report(2, leads: false, applied: 9, digest: 6, leader: 0)
    #expect(await finalChecks([behind]) == [.violated, .passed, .passed])
    #expect(await finalChecks(isBusy: true, [behind]) == [.unknown, .passed, .passed])
    #expect(await finalChecks(isBusy: true, [diverged]) == [.violated, .passed])
  }

  @Test func nodesMustAgreeOnOneLeader() {
    let none = KVReports([report(1, leads: false, applied: 9, digest: 5, leader: 0)])
    #expect(none.leaderProblem?.contains("0 leaders") == true)
    let other = KVReports([
      report(1, leads: true, applied: 9, digest: 5),
      report(2, leads: false, applied: 9, digest: 5, leader: 3),
    ])
    #expect(other.leaderProblem?.contains("does not know") == true && !other.agreement.isPassed)
    #expect(KVReports([]).leaderProblem != nil)
  }
}

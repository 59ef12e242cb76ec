import Foundation
import KVBase
import RealCluster
import TestSupport
import Testing

/// An operator's mistakes with real nodes leave the members as they were.
@Suite(.ownProcess) struct MemberMistakeTests {
  @Test func aJoinThatCannotListenAddsNoMember() throws {
    let nodes = try RealNodes(1...1)
    try nodes.startAll()
    let taken = nodes.address(1)
    let join = try RealNodes.run(
      "kvnode",
      [
        "--id", "2", "--join", taken, "--listen", taken, "--peers", "2=127.0.0.1:1", "--data-dir",
        nodes.folder + "/2",
      ])
    #expect(join.code == 1 && join.text.contains("is in use"), "\(join.text)")
    #expect(try !nodes.runKvctl("members").text.contains("n2"))
  }

  @Test func aNodeThatForgotToJoinDoesNotPassForAMember() throws {
    let nodes = try RealNodes(1...2)
    try nodes.start(2, of: 2...2)
    try nodes.put("a")
    try nodes.stop(2)
    try nodes.start(1, of: 1...1)
    let refusal = try nodes.refusal(of: 2, members: 2...2, joining: 1)
    #expect(refusal.contains("\(DirectoryAdvice.joins)"), "\(refusal)")
    try nodes.start(2, in: nodes.folder + "/new", joining: 1)
    #expect(try nodes.runKvctl("members").text.contains("n2"))
  }

  @Test func theDiskOfAStalledNodeIsNotDeclaredLost() throws {
    let nodes = try RealNodes()
    try nodes.startAll()
    try nodes.awaitMoves()
    try nodes.stall(3, seconds: 2.5)
    let refused = try nodes.runKvctl("members", "replace", "3")
    #expect(refused.code == 4 && refused.text.contains("is not lost"), "\(refused.text)")
  }

  @Test func withoutAMajorityForceIsNotOffered() throws {
    let nodes = try RealNodes()
    try nodes.startAll()
    for id in 2...3 { try nodes.stop(id) }
    let refused = try nodes.runKvctl("members", "remove", "3", "--lost")
    #expect(
      refused.code == 5 && refused.text.contains("Start the unreachable nodes"), "\(refused.text)")
  }

  @Test func aNodeWithOnlyAWildcardAddressServesClientsAndRefusesJoins() throws {
    let nodes = try RealNodes(1...2)
    nodes.wildcards = [1]
    nodes.extraFlags = ["--insecure"]
    for _ in 1...2 {
      try nodes.start(1, of: 1...1)
      try nodes.put("a")
      let members = try nodes.runKvctl("members", "--output", "json")
      #expect(members.code == 0 && !members.text.contains("0.0.0.0"), "\(members.text)")
      #expect(!nodes.text(of: 1).contains("other nodes expect"))
      let refusal = try nodes.refusal(of: 2, members: 2...2, joining: 1)
      #expect(refusal.contains("start node 1 with --peers 1=HOST:PORT"), "\(refusal)")
      try nodes.stop(1)
    }
    nodes.wildcards = []
    try nodes.start(1, of: 1...1)
    try nodes.wait("the address of node 1") {
      (try? nodes.runKvctl("members"))?.text.contains(nodes.address(1)) ?? false
    }
    try nodes.start(2, of: 2...2, joining: 1)
    try nodes.expect(["a"])
  }

  @Test func noMemberWithAWildcardAddressIsAdded() throws {
    let nodes = try RealNodes(1...1)
    try nodes.startAll()
    let added = try nodes.runKvctl("members", "add", "2", "0.0.0.0:7402")
    #expect(added.code != 0 && added.text.contains("wildcard address"), "\(added.text)")
    let join = try RealNodes.run(
      "kvnode",
      [
        "--id", "2", "--join", nodes.address(1), "--listen", "0.0.0.0:7402", "--data-dir",
        nodes.folder + "/2",
      ])
    #expect(join.code == 2 && join.text.contains("wildcard address"), "\(join.text)")
    #expect(try !nodes.runKvctl("members").text.contains("n2"))
  }
}

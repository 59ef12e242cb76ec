import Foundation
import RealCluster
import TestSupport
import Testing

/// `kvctl where`, `ring` and `get --replicas` on real nodes that fail.
@Suite(.ownProcess) struct ReplicaViewTests {
  private let nodes: RealNodes

  init() throws { nodes = try RealNodes() }

  /// Runs a shell command, and returns its output with single spaces between the columns.
  @discardableResult
  private func run(_ command: String, exits expected: Int32 = 0) throws -> String {
    let environment = [
      "KVCTL_ENDPOINTS": nodes.ids.map(nodes.address).joined(separator: ","), "KVCTL_TIMEOUT": "1m",
    ]
    let shell = try TestProgram.bash(["-ec", command], environment: environment, in: nodes.folder)
    let (code, text) = try shell.run()
    #expect(code == expected, "\(command): \(text)")
    return text.replacing(#/ +/#, with: " ")
  }

  /// Returns the rows of `get --replicas`, with `V` in place of each version.
  private func replicas(_ arguments: String, exits code: Int32 = 0) throws -> [String] {
    try run("kvctl get --replicas \(arguments)", exits: code).split(separator: "\n").dropFirst()
      .map { String($0.replacing(#/ \d[\d.@r]* /#, with: " V ")) }
  }

  @Test func eachReplicaShowsItsOwnRecord() throws {
    try nodes.startAll()
    try run(
      """
      kvctl keyspace create lww --mode ap; kvctl keyspace create sib --mode ap --conflict siblings
      export KVCTL_CONSISTENCY=all
      for key in a gone; do kvctl put $key old -k lww; done; kvctl put a $'\\e' -k sib
      """)
    #expect(try replicas("a -k lww") == (1...3).map { "n\($0) present V old" })
    #expect(try replicas("a", exits: 3) == (1...3).map { "n\($0) absent - -" })
    #expect(try replicas("b -k lww", exits: 3) == (1...3).map { "n\($0) absent - -" })
    try nodes.stop(3)
    try run("kvctl put a new -k lww; kvctl del gone -k lww; kvctl put a 2 -k sib; kvctl put a cp")
    let down = "n3 down - -"
    #expect(try replicas("a -k lww") == ["n1 present V new", "n2 present V new", down])
    #expect(try replicas("gone -k lww", exits: 3) == ["n1 deleted V -", "n2 deleted V -", down])
    let siblings = (1...2).flatMap { ["n\($0) present V \\x1b", "n\($0) present V 2"] }
    #expect(try replicas("a -k sib") == siblings + [down])
    try nodes.wait("the follower") {
      try replicas("a") == ["n1 present V cp", "n2 present V cp", down]
    }
    let json = try run("kvctl get a --replicas -o json")
    #expect(json.contains(#"{"key":"a","node":1,"state":"present","values":[{"value":"cp","ver"#))
    #expect(json.contains(#"{"key":"a","node":3,"state":"down","values":[],"problem":"#))

    // Node 3 returns alone, so it still has the old records.
    try nodes.stopAll()
    try nodes.start(3)
    let others = ["n1 down - -", "n2 down - -"]
    #expect(try replicas("a -k lww") == others + ["n3 present V old"])
    #expect(try replicas("a", exits: 3) == others + ["n3 absent - -"])
    for id in 1...2 { try nodes.start(id) }
    try nodes.wait("the delivery of the hint") {
      try replicas("a -k lww") == (1...3).map { "n\($0) present V new" }
    }
    try run("kvctl get a b --replicas", exits: 2)
    try run("kvctl get a --replicas --consistency quorum", exits: 2)
    try run("kvctl get a --replicas -k missing", exits: 3)
  }

  @Test func aNodeThatHangsIsMarked() throws {
    try nodes.startAll()
    try run(
      """
      kvctl put a 1; kvctl put b 2; kvctl user add root --role admin >root
      kvctl user add ann >ann; kvctl grant ann read default --prefix a
      kvctl auth enable --token-file root
      """)
    #expect(try run("kvctl get b --replicas --token-file ann", exits: 7).hasPrefix("kvctl: perm"))
    // The commands must finish while the node hangs, which it does until the test has ended.
    try nodes.stall(3, seconds: 3600)
    let commands = """
      export KVCTL_TOKEN_FILE=root; unset KVCTL_TIMEOUT
      for command in 'where a' 'where a -o json' 'where a --token-file ann' ring 'ring -o json' \
        'ring -o table' 'get a --replicas --token-file ann'
      do kvctl $command 2>&1 | sed "s/^/$command: /" >"out $command" & done
      wait; cat out*
      """
    let marks = [
      "where a: replicas .*n3 \\(down\\)", #"where a -o json: .*"down":\[3\]"#,
      "where a --token-file ann: replicas .*n3 \\(down\\)", "ring: n1 .* up\n",
      "ring: n3 .* down\n",
      "ring: n3 oooo down\n", #"ring -o json: .*"down":\[3\]"#, "ring -o table: .*n3 \\(down\\)",
      "ann: n1 present \\d+ 1\n", "ann: n3 down",
    ]
    // On a busy machine, a node that is up can miss the time limit too.
    try nodes.wait("the marks of node 3 alone") {
      let output = try run(commands)
      return try !output.contains(/n[12] \(down/)
        && marks.allSatisfy { output.contains(try Regex($0)) }
    }
  }
}

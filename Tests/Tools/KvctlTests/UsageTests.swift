import Foundation
import KVBase
import KVClient
import KVClientCore
import KVCommandLine
import KVWire
import TestSupport
import Testing

@testable import kvctl

/// Tests the usage errors that are detected before any request, and the help texts.
@Suite(.ownProcess) struct UsageTests {
  private func context(_ name: String, _ arguments: [String], _ environment: [String: String] = [:])
    throws -> Context
  {
    let command = try #require(Kvctl.commands.first { $0.name == name })
    let settings = try Settings(
      command.spec, try command.spec.parse(arguments),
      environmentPrefix: Kvctl.environmentPrefix, environment: environment,
      read: { (_: String) throws(UsageError) -> String in "" })
    return try Context(settings)
  }

  private func help(_ name: String) throws -> String {
    let command = try #require(Kvctl.commands.first { $0.name == name })
    let text = command.spec.help(environmentPrefix: Kvctl.environmentPrefix)
    return text.split(whereSeparator: { $0 == " " || $0.isNewline }).joined(separator: " ")
  }

  @Test func anUnsupportedLevelIsRefusedWithTheSupportedOnes() throws {
    for level in ["strong", "session", "stale"] {
      let put = try context("put", ["a", "b", "--consistency", level])
      let error = #expect(throws: UsageError.self) { try put.options() }
      #expect(
        error?.description.hasSuffix("expected one of linearizable, quorum, one, all") == true)
    }
    let cases: [(name: String, words: [String], levels: String)] = [
      ("set ls", ["a", "--consistency", "linearizable"], "quorum, one, all"),
      ("siblings", ["a", "--consistency", "session"], "quorum, one, all"),
      ("append", ["a", "b", "--consistency", "all"], "linearizable, quorum"),
    ]
    for (name, words, levels) in cases {
      let error = #expect(throws: UsageError.self) { try context(name, words).options() }
      #expect(error?.description.hasSuffix("expected one of \(levels)") == true)
    }
    let get = try context("get", ["a", "--consistency", "strong"])
    let error = #expect(throws: UsageError.self) { try get.options() }
    #expect(
      error?.description.hasSuffix("one of linearizable, quorum, session, stale, one, all")
        == true)
    // The keyspace's mode is not known yet, so the levels of both modes are accepted.
    #expect(try context("get", ["a", "--consistency", "one"]).options().consistency == .one)
    let session = try context("get", ["a", "--consistency", "session", "--after", "7"])
    #expect(try session.options().consistency == .session)
  }

  @Test(arguments: ["put", "del", "cas", "incr", "append", "import"])
  func aWriteIgnoresAReadLevelFromTheEnvironment(_ name: String) throws {
    func level(_ value: String) throws -> KVWire.Consistency? {
      let arguments = name == "cas" ? ["a", "b", "c"] : ["a"]
      return try context(name, arguments, ["KVCTL_CONSISTENCY": value]).options().consistency
    }
    #expect(try level("stale") == nil)
    #expect(try level("session") == nil)
    #expect(try level("all") == .all)
    #expect(throws: UsageError.self) { try level("strong") }
  }

  @Test func aReadUsesTheLevelFromTheEnvironment() throws {
    let get = try context("get", ["a"], ["KVCTL_CONSISTENCY": "stale"])
    #expect(try get.options().consistency == .stale)
  }

  @Test func anotherCommandsFlagForTheLevelGetsASuggestion() throws {
    let get = #expect(throws: UsageError.self) { try context("get", ["a", "--level", "one"]) }
    #expect(get?.description.contains("did you mean --consistency?") == true)
    let create = #expect(throws: UsageError.self) {
      try context("keyspace create", ["a", "--consistency", "one"])
    }
    #expect(create?.description.contains("did you mean --level?") == true)
  }

  @Test(arguments: [
    ("get", "--json", "did you mean --output json?"), ("get", "--prefix", "'kvctl scan PREFIX'"),
    ("get", "--stale", "--consistency stale?"), ("scan", "--prefix", "as an argument"),
  ])
  func aFlagOfAnotherToolLeadsToItsEquivalent(command: String, flag: String, advice: String) {
    let error = #expect(throws: UsageError.self) { try context(command, ["a", flag]) }
    #expect(error?.description.contains(advice) == true)
  }

  @Test func aSessionIsKeptInItsFileFromOneRunToTheNext() throws {
    let temporary = try TemporaryDirectory()
    let folder = temporary.url
    let path = folder.appending(path: "token").path
    let version = Version(time: HybridTime(milliseconds: 5), replica: ReplicaID(node: NodeID(1)))
    let receipt = APReceipt(
      level: .one, node: NodeID(1), partition: PartitionID(0), version: version,
      clock: version.time, responders: [NodeID(1)])
    let put = try context("put", ["a", "b", "--session", path, "-k", "carts"])
    #expect(try put.options().session == SessionMemory())
    try put.remember(receipt, "a", try put.options())
    let get = try context("get", ["a", "--session", path, "-k", "carts"]).options()
    var expected = SessionMemory()
    expected.add(receipt, keyspace: "carts", key: "a")
    #expect(get.session == expected && get.consistency == .session)
    let all = try context("get", ["a", "--session", path, "--consistency", "all"]).options()
    #expect(all.consistency == .all)
    try Data("no token".utf8).write(to: URL(filePath: path))
    let error = #expect(throws: UsageError.self) { try put.options() }
    #expect(error?.description.contains("is not a valid session file") == true)
  }

  @Test func anInvalidEndpointIsAUsageError() throws {
    let error = #expect(throws: KVError.self) {
      try context("get", ["a", "--endpoints", "1:2:3"])
    }
    #expect(error.map { ExitCode($0) } == .usage)
  }

  /// A retry within one call takes effect once, but a second run of kvctl is a new call.
  @Test func theHelpOfNonIdempotentCommandsAdvisesAReadBeforeARetry() throws {
    for name in ["append", "incr"] {
      let text = try help(name)
      #expect(text.contains("Exit code 6 means that the outcome is unknown"), "\(text)")
      #expect(text.contains("Read the key before you run the command again"))
    }
    #expect(try help("append").contains("rewrites the whole value"))
    #expect(try help("append").contains("up to 1 MiB"))
    #expect(try help("put").contains("up to 1 MiB"))
  }

  @Test func theHelpDescribesTableOutputAndNumbersWithoutAUnit() throws {
    #expect(try help("incr").contains("no table format print the simple format"))
    #expect(try help("get").contains("a bare number is seconds"))
  }

  @Test func theCommandListIsAlignedAndIncludesTheExitCodes() throws {
    let lines = Overview.text.split(separator: "\n").map(String.init)
    var columns: Set<Int> = []
    for command in Kvctl.commands {
      let line = try #require(
        lines.first { $0.hasPrefix("  \(command.name)  ") }, "\(command.name)")
      columns.insert(line.count - line.dropFirst(command.name.count + 2).drop { $0 == " " }.count)
    }
    #expect(columns.count == 1, "\(columns)")
    #expect(lines.allSatisfy { $0.count <= 80 })
    let text = lines.joined(separator: " ")
    for code in ["0 success", "3 not found", "5 unavailable", "6 timeout"] {
      #expect(text.contains(code), "\(code)")
    }
  }

  @Test func aMisspelledKeyspaceCommandGetsASuggestion() async throws {
    let names = [
      "keyspace rm": "keyspace drop", "keyspace creat": "keyspace create",
      "saga status": "saga get", "saga cancel": "saga abort", "user get": "user show",
      "set rm": "set remove", "set greeting": "put",
    ]
    for (typed, meant) in names {
      let error = Overview.unknown(typed.split(separator: " ").map(String.init))
      #expect(error.description.contains("did you mean 'kvctl \(meant)'?"), "\(error)")
    }
    let commands = [
      "set": "put", "delete": "del", "rm": "del", "ls": "keyspace ls", "keys": "scan --keys-only",
      "keyspaces": "keyspace", "sagas ls": "saga ls",
    ]
    for (typed, meant) in commands {
      let error = Overview.unknown(typed.split(separator: " ").map(String.init))
      #expect(error.description.contains("did you mean '\(meant)'?"), "\(error)")
    }
    let overview = Overview.text(ofGroup: ["keyspace"])
    #expect(overview?.contains("  keyspace ls  ") == true && overview?.contains("saga") == false)
    #expect(Overview.text(ofGroup: ["get"]) == nil && Overview.text(ofGroup: ["saga", "x"]) == nil)
  }
}

import Foundation
import KVBase
import KVCommandLine
import KVNodeContract
import TestSupport
import Testing

@testable import KVServer
@testable import kvnode

/// Config files as editors save them, and the values that `kvnode config` refuses.
@Suite final class ConfigFileTests {
  private let temporary: TemporaryDirectory
  private var folder: String { temporary.path }

  init() throws { temporary = try TemporaryDirectory() }

  private func settings(
    _ file: String, encoding: String.Encoding = .utf8, _ arguments: [String] = ["--id", "1"],
    environment: [String: String] = ["HOME": "/users/ann"]
  ) throws -> Settings {
    try #require(file.data(using: encoding)).write(to: URL(filePath: folder + "/node.conf"))
    return try Settings(
      NodeFlags.run, try NodeFlags.run.parse(arguments + ["--config", folder + "/node.conf"]),
      environmentPrefix: NodeFlags.environmentPrefix, environment: environment,
      read: Console.readText)
  }

  private func server(_ settings: Settings) throws -> ServerConfiguration {
    try NodeSettings.configuration(settings, version: "test")
  }

  private func refusal(_ settings: @autoclosure () throws -> Settings) -> String {
    #expect(throws: UsageError.self) { try NodeSettings.validate(try settings()) }?.description
      ?? ""
  }

  @Test(arguments: [
    "data-dir = /d\r\npeers = 1=a:1,2=b:1\r\n", "# one\r\npeers = 1=a:1,2=b:1\r\ndata-dir = /d\r\n",
    "\u{FEFF}data-dir = /d\npeers = 1=a:1,2=b:1", "data-dir = '/d'\npeers = \"1=a:1, 2 = b:1\"",
    "data-dir = /d   # fast disk\npeers = 1=a:1,2=b:1 # two nodes\nzone =\njoin =",
  ])
  func variantsOfAFileMeanTheSame(_ file: String) throws {
    for encoding in [String.Encoding.utf8, .utf16] {
      let server = try server(try settings(file, encoding: encoding))
      #expect(server.dataDirectory == "/d")
      #expect(server.node.members.map(\.address) == ["a:1", "b:1"])
    }
  }

  @Test func aTildeIsTheHomeDirectory() throws {
    #expect(try settings("data-dir = ~/kv").text("data-dir") == "/users/ann/kv")
    #expect(try settings("zone = ~/kv").text("zone") == "~/kv")
    let variables = ["HOME": "/h", "KVNODE_EVENTS": "~"]
    #expect(try settings("", environment: variables).text("events") == "/h")
    if let home = Console.environment["HOME"] {
      #expect(try settings("", ["--data-dir=~/kv"]).text("data-dir") == home + "/kv")
    }
    #expect(refusal(try settings("data-dir = ~bob/kv")).contains("~USER is not supported"))
    #expect(refusal(try settings("data-dir = ~/kv", environment: [:])).contains("HOME is not set"))
  }

  /// Release 1ddabd9 created such directories. The node must not start empty next to one.
  @Test func aDirectoryWithTheLiteralNameIsNotBypassed() throws {
    let path = folder + "/data # fast"
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    #expect(refusal(try settings("data-dir = \(path)")).contains("ambiguous path for data-dir"))
    #expect(try settings("data-dir = \"\(path)\"").text("data-dir") == path)
  }

  /// Release 1ddabd9 took the rest of a CRLF file as the name of the directory.
  @Test func aDirectoryNamedAfterSeveralLinesIsNotBypassed() throws {
    let former = folder + "/data\r\ncache = 1GiB"
    _ = try settings("data-dir = \(former)\r\n")
    let arguments = ["--id", "1", "--config", folder + "/node.conf"]
    #expect(try NodeMain.settings(NodeFlags.run, arguments)?.text("data-dir") == folder + "/data")
    try FileManager.default.createDirectory(atPath: former, withIntermediateDirectories: true)
    try Data().write(to: URL(filePath: former + "/identity"))
    let error = #expect(throws: UsageError.self) { try NodeMain.settings(NodeFlags.run, arguments) }
    #expect(error?.description.contains("ambiguous path for data-dir") == true)
    #expect(try NodeMain.settings(NodeFlags.run, arguments + ["--data-dir", former]) != nil)
  }

  /// Release 1ddabd9 ignored a CRLF file that started with a comment.
  @Test func theDefaultDirectoryOfAnIgnoredFileIsFound() throws {
    func former(_ file: String, _ arguments: [String] = ["--id", "1"]) throws -> String? {
      FormerDataDirectory.path(try settings(file, arguments), file: Array(file.utf8))
    }
    #expect(try former("# one\r\ndata-dir = /d\r\n") == "./kvnode-1")
    #expect(try former("# one\ndata-dir = /d\r\n") == nil)
    #expect(try former("# one\r\ndata-dir = kvnode-1\r\n") == nil)
    #expect(try former("# one\r\nid = 1\r\ndata-dir = /d\r\n", []) == nil)
  }

  @Test func emptyValuesAndInvalidTextAreRefused() {
    #expect(refusal(try settings("data-dir = # later")).contains("line 1) is empty"))
    #expect(refusal(try settings("\ncache =")).contains("line 2) is empty"))
    #expect(refusal(try settings("", ["--data-dir="])).contains("--data-dir is empty"))
    #expect(refusal(try settings("zone = ö", encoding: .isoLatin1)).contains("not valid UTF-8"))
    let variables = ["KVNODE_ZONE": RawText.text([0xF6])]
    #expect(refusal(try settings("", environment: variables)).contains("not valid UTF-8"))
  }

  @Test(arguments: [[], ["--id", "1"]])
  func everyInvalidValueIsNamed(_ arguments: [String]) {
    let file = "mode = pear\npartitions = 6\ncache = big\ndisk-reserve = 5%\njoin = db\npeers = 1=a"
    let lines = refusal(try settings(file, arguments)).split(separator: "\n")
    #expect(lines.first == "6 settings are invalid:")
    for value in ["'pear'", "'6'", "'big'", "'5%'", "'db'", "'a'"] {
      #expect(lines.count { $0.contains(value) } == 1, "\(value)")
    }
  }

  @Test func aSharedFileIsValidWithoutAnID() throws {
    try NodeSettings.validate(try settings("peers = 2=a:1,3=b:1\npeer-address = 1=c:1", []))
  }

  @Test func joinIsASetting() throws {
    let variables = ["KVNODE_JOIN": "db:7401", "KVNODE_DATA_DIR": folder + "/new"]
    let settings = try settings("", environment: variables)
    #expect(try NodeSettings.join(settings, try server(settings))?.contact == "db:7401")
    #expect(try !server(settings).contacts.isEmpty)
  }

  @Test func durationsKeepTheirFraction() throws {
    let node = try server(try settings("purge-hold = 1.5s\nverify-interval = 1w")).node
    #expect(node.purgeHold == .milliseconds(1500) && node.verifyInterval == .seconds(604_800))
  }

  @Test func theEventsEscapeControlCharacters() {
    guard case .note(_, let text) = NodeLogger.escaped(.note(.info, "a\u{9B}")) else {
      Issue.record("the kind of the event changed")
      return
    }
    #expect(text == #"a\u{9b}"#)
  }
}

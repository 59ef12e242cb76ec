import KVBase
import KVCommandLine
import Testing

@testable import kvnode

@Suite struct LogFormatTests {
  private let time: UInt64 = 1_700_000_000_007

  private func json(_ message: String) throws -> JSON {
    let line = try #require(LogFormat(node: 3, isJSON: true).line(message, wallMilliseconds: time))
    #expect(line.utf8.allSatisfy { $0 >= 32 })
    return try JSON(parsing: line.utf8)
  }

  @Test(arguments: [
    ("node 2 is connected", "info: node 2 is connected"),
    ("warning: disk stalled", "warning: disk stalled"),
    ("error: can't start: no", "error: can't start: no"),
    ("zone error: a\nb\u{1B}", #"info: zone error: a\nb\x1b"#),
  ])
  func aTextLineHasTheTimeAndTheLevel(_ message: String, _ expected: String) {
    let line = LogFormat(node: 3).line(message, wallMilliseconds: time)
    #expect(line == "2023-11-14T22:13:20Z kvnode 3: " + expected)
  }

  @Test func aJSONLineHasTheLevelAsAField() {
    let line = LogFormat(node: 3, isJSON: true).line("warning: a \"b\"", wallMilliseconds: time)
    #expect(
      line == #"{"time":"2023-11-14T22:13:20.007Z","level":"warning","node":3,"message":"a \"b\""}"#
    )
  }

  @Test func aSlowRequestHasFields() throws {
    let line = try json("warning: slow request: keyspace=12 partition=3 total_ms=501.5")
    let fields = JSON.object([
      "keyspace": .text("12"), "partition": .integer(3), "total_ms": .number(501.5),
    ])
    #expect(line["request"] == fields)
    #expect(try json("a=b")["request"] == nil)
  }

  @Test func aJSONLineIsValidForAnyBytes() throws {
    for byte in UInt8.min...UInt8.max {
      let text = String(decoding: [byte, 0xC2, byte], as: UTF8.self)
      #expect(try json("error: " + text)["level"] == .text("error"))
      #expect(try json("warning: slow request: a=" + text)["level"] == .text("warning"))
    }
    #expect(try json("a\n\u{202E}")["message"] == .text(#"a\n\u{202e}"#))
    #expect(try json("error: \u{301}")["level"] == .text("error"))
  }

  @Test(arguments: zip(LogFormat.Level.allCases, [3, 2, 1]))
  func lowerLevelsAreOmitted(_ level: LogFormat.Level, _ count: Int) {
    let messages = ["error: a", "warning: b", "c"]
    let format = LogFormat(node: 1, lowestLevel: level)
    let logged = messages.filter { format.line($0, wallMilliseconds: time) != nil }
    #expect(logged == Array(messages.prefix(count)))
  }

  @Test func unknownFormatsAndLevelsAreRefused() throws {
    let parsed = try NodeFlags.run.parse(["--log-format", "xml", "--log-level", "loud"])
    let settings = try Settings(
      NodeFlags.run, parsed, environmentPrefix: NodeFlags.environmentPrefix, environment: [:],
      read: Console.readText)
    let error = #expect(throws: UsageError.self) { try NodeSettings.validate(settings) }
    #expect(error?.description.hasPrefix("2 settings are invalid") == true)
  }
}

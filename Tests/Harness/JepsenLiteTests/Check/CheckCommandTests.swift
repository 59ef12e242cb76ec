import Foundation
import JepsenHistory
import KVCommandLine
import TestSupport
import Testing

@testable import JepsenCheck
@testable import JepsenSupport

@Suite struct CheckCommandTests {
  /// Writes a history to a temporary file and checks it.
  private func judge(_ history: String, _ flags: [String] = []) throws -> CheckReport {
    let temporary = try TemporaryDirectory()
    let file = temporary.url.appending(path: "file.jsonl")
    try Data(history.utf8).write(to: file)
    return try CheckCommand.makeReport(try CheckArguments([file.path] + flags))
  }

  private func line(
    _ process: Int, _ op: String, _ value: String, _ start: Int, _ end: Int?, ok: String = "true"
  ) -> String {
    #"{"process":\#(process),"op":"\#(op)","key":"x","value":\#(value),"#
      + #""start_ns":\#(start),"end_ns":\#(end.map { "\($0)" } ?? "null"),"ok":\#(ok)}"# + "\n"
  }

  private var good: String {
    line(0, "write", "1", 0, 5) + line(1, "read", "1", 6, 7) + line(0, "write", "2", 8, 9)
  }

  private var bad: String { good + line(1, "read", "1", 10, 11) }

  @Test func aGoodHistoryPasses() throws {
    let report = try judge(good)
    #expect(report.verdict.status == .passed)
    #expect(report.model == .register)
    #expect(
      report.text.split(whereSeparator: \.isWhitespace).joined(separator: " ")
        .contains("3 operations on 1 key by 2 processes"))
    #expect(report.text.contains("PASSED: linearizability"))
  }

  @Test func aBadHistoryIsShownWithItsWitness() throws {
    let report = try judge(bad, ["--model", "register", "--seconds=5", "--memory", "100"])
    #expect(report.verdict.status == .violated)
    #expect(HarnessExit(report.verdict.status) == .violated)
    #expect(report.text.contains("VIOLATED"))
  }

  @Test(arguments: [
    "", "\n",
    #"{"process":0,"op":"write","key":"x","value":1,"start_ns":0,"end_ns":1,"ok":true}"#,
    #"{"process":0,"op":"read","key":"x","start_ns":0,"ok":"unknown"}"#,
    #"{"process":0,"op":"read","key":"x","start_ns":0,"ok":false,"error":"no"}"#,
  ])
  func aHistoryWithoutKnownOutcomesProvesNothing(_ history: String) throws {
    let report = try judge(history)
    #expect(report.verdict.status == .invalid)
    #expect(HarnessExit(report.verdict.status) == .invalid)
  }

  @Test func noLineIsWiderThanATerminal() throws {
    for history in [good, bad, ""] {
      let lines = try judge(history).text.split(separator: "\n")
      // The file name may be a long word.
      #expect(lines.allSatisfy { $0.count <= 80 }, "\(lines.filter { $0.count > 80 })")
    }
  }

  @Test func theJSONMatchesTheText() throws {
    let object = try JSONSerialization.jsonObject(with: Data(try judge(bad).json.utf8))
    let fields = try #require(object as? [String: Any])
    #expect(fields["verdict"] as? String == "violated")
    #expect(fields["operations"] as? Int == 4)
    #expect(fields["read_seconds"] is Double)
    #expect(fields["decision_seconds"] is Double)
  }

  static let wrong: [([String], String)] = [
    ([], "missing argument FILE; usage: jepsen-lite check FILE [flags]"),
    (["a", "b"], "unexpected argument 'b'; usage: jepsen-lite check FILE [flags]"),
    (["a", "--model"], "--model needs a value: --model MODEL"),
    (
      ["a", "--model", "tree"],
      "invalid value 'tree' for --model: expected one of register, counter, list, set, bank, "
        + "scan, ids, locks, list-append, rw-register, string"
    ),
    (
      ["a", "--failed-cas", "maybe"],
      "invalid value 'maybe' for --failed-cas: expected one of observed, ignored"
    ),
    (
      ["a", "--seconds", "nan"],
      "invalid value 'nan' for --seconds: expected a duration above 0 and up to 1000000s, such as"
        + " 90s or 5m"
    ),
    (
      ["a", "--memory", "-1"],
      "invalid value '-1' for --memory: expected a size from 1MiB to 1000000MiB, such as 512MiB"
        + " or 4GiB (a bare number is MiB)"
    ),
    (
      ["a", "--what"],
      "unknown flag --what for jepsen-lite check. Run 'jepsen-lite check --help' to list the "
        + "flags. To pass an argument that starts with a dash, put -- before it"
    ),
  ]

  @Test(arguments: wrong)
  func invalidArgumentsHaveReadableMessages(_ arguments: [String], _ sentence: String) {
    do throws(UsageError) {
      _ = try CheckArguments(arguments)
      Issue.record("taken: \(arguments)")
    } catch {
      #expect(error.description == sentence)
    }
  }

  @Test func invalidFilesHaveReadableMessages() throws {
    func sentence(_ file: String) -> String {
      do throws(UsageError) {
        return "\(try CheckInput.read(file, ReadingOptions()).operations.count) operations"
      } catch {
        return error.description
      }
    }
    #expect(
      sentence("no/such/file")
        == "cannot open no/such/file: No such file or directory; pass a history file, or - for"
        + " standard input")
    let folder = FileManager.default.temporaryDirectory.path
    #expect(
      sentence(folder) == "\(folder) is a directory; pass the history file in it, such as"
        + " \(folder)/history.jsonl")
  }

  @Test func modelsAreInferredFromTheOperations() throws {
    func model(_ history: String) throws -> CheckModel? {
      try judge(history).model
    }
    #expect(try model(line(0, "append", "1", 0, 1)) == .list)
    #expect(try model(line(0, "generate", "1", 0, 1)) == .ids)
    #expect(try model(line(0, "acquire", "null", 0, 1)) == .locks)
    #expect(try model(line(0, "add", "1", 0, 1)) == .counter)
    #expect(try model(line(0, "add", "1", 0, 1) + line(0, "read", "[1]", 2, 3)) == .set)
    #expect(try model(good) == .register)
  }

  @Test func initialValuesTakeTheFormOfTheHistory() throws {
    let numbers = [
      HistoryOperation(
        process: 0, kind: .read, key: "x", value: 7, startNanoseconds: 0, endNanoseconds: 1,
        outcome: .ok)
    ]
    #expect(try HistoryValue.typed("7", like: numbers) == 7)
    #expect(try HistoryValue.typed("7", like: []) == "7")
    #expect(try HistoryValue.typed("\"7\"", like: numbers) == "7")
    #expect(try HistoryValue.typed("nil", like: numbers) == nil)
    #expect(
      try HistoryValue.typed(#"{"b":1,"a":2}"#, like: []) == .map([.init("a", 2), .init("b", 1)]))
    #expect(throws: HistoryProblem.self) { try HistoryValue.typed("[1", like: []) }
  }
}

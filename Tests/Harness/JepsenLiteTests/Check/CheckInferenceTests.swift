import Foundation
import JepsenHistory
import JepsenSupport
import TestSupport
import Testing

@testable import JepsenCheck

/// `jepsen-lite check` assumes neither a model nor times that the file does not determine.
@Suite struct CheckInferenceTests {
  private let temporary: TemporaryDirectory

  init() throws { temporary = try TemporaryDirectory() }

  private func path(_ name: String) -> String { temporary.url.appending(path: name).path }

  /// Writes consecutive operations, such as `write 1; read nil > 1; k: add 2`. A value before `>`
  /// is that of the invocation, and a word before a colon is the key.
  private func write(_ operations: String) throws -> String {
    let events = operations.split(separator: "; ").enumerated().map { process, text in
      var words = text.split(separator: " ")
      let key = words[0].hasSuffix(":") ? " :key \(words.removeFirst().dropLast())" : ""
      let values = words.dropFirst().joined(separator: " ").components(separatedBy: " > ")
      let invoked = values.count == 1 && words[0] == "read" ? "nil" : values[0]
      let fields = ":process \(process) :f :\(words[0])\(key)"
      return "{\(fields) :type :invoke :value \(invoked)}\n"
        + "{\(fields) :type :ok :value \(values[values.count - 1])}\n"
    }
    try events.joined().write(toFile: path("history"), atomically: false, encoding: .utf8)
    return path("history")
  }

  private func check(_ file: String, _ flags: String = "") throws -> CheckReport {
    let words = flags.split(separator: " ").map(String.init)
    return try CheckCommand.makeReport(try CheckArguments([file] + words))
  }

  private static let readOfSteps = "read [[:r 7 nil] [:r 8 nil]] > "
  private static let decided: [(String, String, String)] = [
    ("write [[:w 7 1]]; \(readOfSteps)[[:r 7 1] [:r 8 nil]]", "", "rw-register passed"),
    ("write [[:w 7 1]]; \(readOfSteps)[[:r 7 nil] [:r 8 nil]]", "", "rw-register violated"),
    ("write [[:write 7 1]]; read [[:read 7 1]]", "--model=rw-register", "rw-register passed"),
    (
      "write [:a [[:w 7 1]]]; read [:b [[:r 7 nil]]] > [:b [[:r 7 nil]]]", "--independent",
      "rw-register passed"
    ),
    ("write [[:w 7 1]]; read [[:w 7 1]]", "", "register passed"),
    ("write [[:w 7 1]]; read nil", "", "register violated"),
    ("write [1 2]; write [3 4]; read [1 2]", "", "register violated"),
    ("write [1 2]; read [1 2] > [1 2]", "", "register passed"),
    ("write 1; read 1; read [1]", "", "register violated"),
    ("read [1]", "--initial=[1]", "register passed"),
    ("read []", "", "list passed"),
    ("generate 1; read 1", "", "ids passed"),
    ("read nil; add 1", "", "counter passed"),
    ("add 1; read nil", "", "counter violated"),
    ("read nil; add :a", "", "set passed"),
    ("txn [[:r 1 0] [:r 2 0]]", "--initial=0", "rw-register passed"),
    ("a: add 1; a: read 2; b: write 1", "", "counter violated"),
    ("txn [[:w 1 5]]; txn [[:r 1 nil]]", "", "register violated"),
    ("txn [[:w 1 5]]; txn [[:r 1 nil]]", "--isolation=serializable", "rw-register passed"),
    ("append 5; read []", "--isolation=read-committed", "list-append passed"),
    ("acquire 1; acquire 2", "--lease=1s", "locks unknown"),
    ("acquire 2; acquire 1", "--lease=1s", "locks violated"),
  ]

  @Test(arguments: decided) func decidesIfTheModelsAgree(_ row: (String, String, String)) throws {
    let report = try check(try write(row.0), row.1)
    #expect("\(report.model?.rawValue ?? "") \(report.verdict.status.rawValue)" == row.2)
  }

  @Test(arguments: [
    "add 1; add -1; read nil", #"read ""; put "a"; read "a""#,
    "write [1 3]; write [2 4]; cas [1 [3 5]]", "acquire [1 nil]; acquire [2 nil]",
  ])
  func refusesIfTheModelsDisagreeAndEachAdviceWorks(_ operations: String) throws {
    let file = try write(operations)
    let report = try check(file)
    #expect(report.verdict.status == .invalid && report.json.contains(#""model":null"#))
    let choices = report.verdict.text.matches(of: /(--[-a-z= ]+) \((passed|violated)\)/)
      .map { (flags: String($0.output.1), status: String($0.output.2)) }
    #expect(Set(choices.map(\.status)) == ["passed", "violated"])
    for choice in choices {
      #expect(try check(file, choice.flags).verdict.status.rawValue == choice.status)
    }
  }

  @Test(arguments: [
    ("write 1; write 2; read #{1 2}", "register"),
    ("write 1; read {:value 1 :version 4}", "register"),
    ("write {:x 1}; write {:y 2}; read {:x nil} > {:x 1}", "register"),
    (
      "txn [[:w 1 5] [:w 2 6]]; txn [[:r 1 nil] [:r 2 nil]] > [[:r 1 [5]] [:r 2 [6]]]",
      "rw-register"
    ),
  ])
  func refusesReadsThatNoRegisterReturns(_ operations: String, _ model: String) throws {
    let file = try write(operations)
    let verdict = try check(file).verdict
    #expect(verdict.status == .invalid && verdict.text.hasSuffix("pass --model=\(model)."))
    #expect(try check(file, "--model=\(model)").verdict.status == .violated)
  }

  @Test(arguments: [
    (#"a: add 1; b: write "x"; b: read "x""#, #"counter model has no operation like "write x""#),
    (#"add :a; read "a""#, #"set model has no operation like "read -> a" (line 3)"#),
    ("generate 1; write 1; read 2", "ids model has no operation"),
    ("txn [[:w 1 5] [:append 2 6]]", "list-append model has no operation"),
  ])
  func refusesMixedWorkloads(_ operations: String, _ reason: String) throws {
    let report = try check(try write(operations))
    #expect(report.model == nil && report.verdict.status == .invalid)
    #expect(report.verdict.text.contains(reason))
  }

  @Test(arguments: [
    ("write 1; write 2; read 1", "register"), ("write 1; write 1; read 2; read 1", "register"),
    ("add 2; read 1", "counter"), ("add 2; read :a", "counter"), ("add 2; read []", "set"),
    ("append 1; append 1; read [1]", "list"), (#"put "a"; append "b"; read "a""#, "string"),
    ("read {0 5 1 5}; read {0 5 1 6}", "bank"),
    ("acquire nil; acquire nil", "locks"), ("generate 1; generate 1", "ids"),
    ("append 1; read [1]; append 2; read [1]", "list-append"), ("write 1; read nil", "rw-register"),
  ])
  func aFileWithoutTimesIsCitedByLines(_ operations: String, _ model: String) async throws {
    let file = try write(operations)
    let witness = path("witness")
    let page = path("page")
    let flags = ["--model", model, "--witness", witness, "--html", page]
    #expect(await CheckCommand.run([file] + flags) == .violated)
    let html = try String(contentsOfFile: page, encoding: .utf8)
    #expect(html.contains(" data-untimed>"))
    var outputs = [html, try String(contentsOfFile: witness, encoding: .utf8)]
    for report in [try check(file, "--model=\(model)"), try check(witness, "--model=\(model)")] {
      #expect(report.verdict.status == .violated && report.text.contains("  line "))
      // The durations of reading and checking are measured.
      outputs += [report.json, report.text.replacing(/(read|decided)\s+in\s+\S+\s+s/, with: "")]
    }
    let time = /\d (ns|us|ms|s)\b|_ns":\d/
    let timed = outputs.filter { $0.contains(time) }
    #expect(timed.isEmpty)
  }

  @Test func timesAreShownOnlyIfEveryStartHasOne() throws {
    let ok = "{:process 0 :type :ok :time 9000 :value [[:r 1 [5]] [:r 2 nil]]}"
    let invoke = "{:process 0 :type :invoke :time 2000 :value [[:r 1 nil] [:r 2 nil]]}"
    for (history, start) in [(invoke + ok, "2000"), (ok, "null")] {
      try history.write(toFile: path("history"), atomically: false, encoding: .utf8)
      let report = try check(path("history"))
      #expect(report.json.contains(#""start_ns":\#(start)"#))
      #expect(report.text.contains("7.000 us") == (start != "null"))
    }
  }

  @Test(arguments: [
    #""sequence":[2,1]"#, #""sequence":[null,1]"#, #""sequence":3"#, #""start_ns":1,"end_ns":2"#,
    #""sequence":[1,2],"end_ns":2"#,
  ])
  func aSequenceMustBeAnIntervalOnEveryLine(_ fields: String) throws {
    func read(_ fields: String) throws -> RecordedHistory {
      let lines = [#""sequence":[0,1]"#, fields].map {
        #"{"process":0,"op":"delete","key":"k","ok":true,\#($0)}"#
      }
      return try HistoryReader.read(Array(lines.joined(separator: "\n").utf8))
    }
    #expect(try read(#""sequence":[2,3]"#).operations.map(\.endNanoseconds) == [1, 3])
    #expect(throws: HistoryProblem.self) { try read(fields) }
  }
}

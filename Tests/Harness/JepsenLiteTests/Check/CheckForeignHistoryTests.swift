import Foundation
import JepsenHistory
import JepsenSupport
import KVCommandLine
import TestSupport
import Testing

@testable import JepsenCheck

/// `jepsen-lite check` on the histories of other tools.
@Suite struct CheckForeignHistoryTests {
  private let temporary: TemporaryDirectory

  init() throws { temporary = try TemporaryDirectory() }

  private func write(_ history: String) throws -> String {
    let file = temporary.url.appending(path: "a  history \(UUID()).txt")
    try Data(history.utf8).write(to: file)
    return file.path
  }

  private func check(_ history: String, _ flags: [String] = []) throws -> CheckReport {
    let path = try write(history)
    return try CheckCommand.makeReport(try CheckArguments([path] + flags))
  }

  private func pair(_ function: String, _ value: String, _ fields: String = ":process 0") -> String
  {
    "{:type :invoke :f :\(function) :value \(function == "read" ? "nil" : value) \(fields)}\n"
      + "{:type :ok :f :\(function) :value \(value) \(fields)}\n"
  }

  private func operation(_ op: String, _ value: String, at time: Int, key: String = "k") -> String {
    #"{"process":0,"op":"\#(op)","key":"\#(key)","value":\#(value),"start_ns":\#(time * 2),"#
      + #""end_ns":\#(time * 2 + 1),"ok":true}"# + "\n"
  }

  @Test func theKeyFieldSeparatesRegisters() throws {
    let left = ":process 0 :key :left"
    let right = ":process 0 :key :right"
    let writes = pair("write", "5", left) + pair("write", "6", right)
    #expect(try check(writes + pair("read", "5", left)).verdict.status == .passed)
    #expect(try check(writes + pair("read", "6", left)).verdict.status == .violated)
  }

  @Test func aNamedProcessIsAClient() throws {
    let report = try check(
      pair("write", "5") + pair("write", "6") + pair("read", "5", #":process "c\n1""#)
        + "{:type :info :f :kill :process :nemesis}")
    #expect(report.verdict.status == .violated)
    #expect(report.text.contains(#"Process 1 is "c\n1"."#))
    #expect(report.text.contains("1 nemesis events skipped"))
    #expect(report.json.contains(#""process_names":{"1":"c\n1"}"#))
  }

  /// Expands events such as `invoke write 1`, which have no process.
  private func events(_ events: String) -> String {
    events.split(separator: ",").map { event in
      let words = event.split(separator: " ", maxSplits: 2)
      return "{:type :\(words[0]) :f :\(words[1]) :value \(words.count > 2 ? words[2] : "nil")}\n"
    }.joined()
  }

  private static let written = "invoke write 1,ok write 1,"
  private static let appended = #"invoke put "a",ok put "a",invoke append "b",ok append "b","#
  private static let skew =
    "invoke txn [[:r 1 nil] [:w 2 7]],invoke txn [[:r 2 nil] [:w 1 8]],"
    + "ok txn [[:r 2 nil] [:w 1 8]],ok txn [[:r 1 nil] [:w 2 7]]"
  /// The events, the flags, the model with the verdict, and a part of the first warning.
  private static let conventions: [(String, String, String, String?)] = [
    (written + "invoke read,ok read 1", "--model=cas-register", "register passed", nil),
    (written + "invoke read,ok read", "", "register violated", "pass --nil-read ignored"),
    (written + "invoke read,ok read", "--nil-read=ignored", "register invalid", nil),
    (
      written + "invoke read,ok read,invoke read,ok read 1", "--nil-read=ignored",
      "register passed", nil
    ),
    (written + "invoke write 2,invoke read,ok write 2,ok read 1", "", "register passed", nil),
    (
      written + "invoke write 2,info kill,info write 2,invoke read,ok read 2", "",
      "register passed", "skipped"
    ),
    ("invoke read," + written + "invoke read,ok read 1,ok read", "", "register passed", "overlap"),
    (appended + #"invoke get,ok get "ab""#, "", "string passed", nil),
    (appended + #"invoke get,ok get "a""#, "--model=kv", "string violated", nil),
    (appended + "invoke get,ok get 1", "--model=string", "string invalid", nil),
    (
      #"invoke append "b",ok append "b",invoke get,ok get "7b""#, "--initial=7", "string passed",
      nil
    ),
    (#"invoke append "b",ok append "b",invoke get,ok get ["b"]"#, "", "list passed", nil),
    (skew, "", "rw-register violated", nil),
    (skew, "--nil-read=ignored", "rw-register violated", "ignored --nil-read"),
    (skew, "--failed-cas=observed", "rw-register violated", "ignored --failed-cas"),
    (skew, "--model=set --model=txn-rw-register", "rw-register violated", "more than once"),
  ]

  @Test(arguments: conventions)
  func followsOtherTools(_ row: (String, String, String, String?)) throws {
    let report = try check(events(row.0), row.1.split(separator: " ").map(String.init))
    #expect("\(report.model?.rawValue ?? "") \(report.verdict.status.rawValue)" == row.2)
    #expect(row.3.map { report.warnings.first?.contains($0) == true } ?? report.warnings.isEmpty)
  }

  @Test(arguments: [
    ("register", "write", "7", "nil"), ("list", "append", "7", "[]"), ("set", "add", "7", "[]"),
    ("counter", "add", "7", "0"), ("counter", "add", "7", "x"), ("string", "append", "a", "nil"),
    ("list-append", "append", "7", "[]"), ("rw-register", "write", "7", "nil"),
  ])
  func aWitnessCitesTheFile(_ row: (String, String, String, String)) throws {
    let history =
      "; a comment\n{:type :info :process :nemesis}\n" + pair(row.1, row.2)
      + "{:type :invoke :f :read :process 1 :index 80}\n\n"
      + "{:type :ok :f :read :process 1 :index 90 :value \(row.3)}"
    let report = try check(history, ["--model", row.0])
    #expect(report.text.contains("is on lines 5 and 7, indexes 80 and 90."))
    #expect(report.json.contains(#"{"line":5,"index":80,"last_line":7,"last_index":90}"#))
    #expect(report.text.contains("is on lines 3 and 4, indexes 1 and 2.") == (row.3 != "x"))
  }

  @Test func thePageKeepsTextAndTheHistoryIntact() async throws {
    let history = operation("read", "1", at: 0, key: "</script><img>")
    let path = try write(history)
    let page = try write("")
    #expect(await CheckCommand.run([path, "--html", page]) == .violated)
    let html = try String(contentsOfFile: page, encoding: .utf8)
    #expect(
      html.contains("line 1, index 0") && html.contains("&lt;img&gt;") && !html.contains("<img"))
    #expect(await CheckCommand.run([path, "--html", path, "--witness", path]) == .violated)
    #expect(try String(contentsOfFile: path, encoding: .utf8) == history)
  }

  @Test func theOrderOfASetDoesNotMatter() throws {
    let written = pair("write", "#{:a :b :c}")
    #expect(try check(written + pair("read", "#{:c :a :b}")).verdict.status == .passed)
    #expect(try check(written + pair("read", "#{:c :a}")).verdict.status == .violated)
  }

  @Test(arguments: [(5, Verdict.Status.passed), (6, .violated)])
  func arraysOfEventsAndOfOperationsAreChecked(_ read: Int, _ status: Verdict.Status) throws {
    let events = [
      ("invoke", "write", 5), ("ok", "write", 5), ("invoke", "read", 0), ("ok", "read", read),
    ]
    .map { #"{"process":3,"type":"\#($0)","f":"\#($1)","value":\#($2)}"# }
    let operations = [operation("write", "5", at: 0), operation("read", "\(read)", at: 1)]
    for objects in [events, operations] {
      #expect(try check("[" + objects.joined(separator: ",") + "]").verdict.status == status)
    }
  }

  @Test func balancesAreCheckedAsABank() throws {
    let first = pair("read", "{0 7, 1 3}")
    let reads = try check(first + first)
    #expect(reads.model == .bank && reads.verdict.status == .passed)
    #expect(try check(first + pair("read", "{0 7, 1 4}")).verdict.text.contains("total of 11"))
    let transfer = pair("read", "[7 3]") + pair("transfer", "{:from 0 :to 1 :amount 2}")
    #expect(try check(transfer + pair("read", "[5 5]")).verdict.status == .passed)
    #expect(try check(transfer + pair("read", "[7 3]")).verdict.status == .violated)
    #expect(try check(pair("write", "{0 7, 1 3}") + first).model == .register)
  }

  @Test func likelyMisunderstandingsGetAWarning() throws {
    func warns(_ text: String, _ history: String, _ flags: [String] = []) throws -> Bool {
      try check(history, flags).warnings.contains { $0.contains(text) }
    }
    #expect(try warns("pass --initial 0", pair("read", "0")))
    #expect(try !warns("--initial", pair("read", "0") + pair("write", "0")))
    #expect(try warns("\"stale\"", pair("read", "nil", ":process 0 :stale true")))
    #expect(try warns("ignored --no-overdraft", pair("read", "nil"), ["--no-overdraft"]))
    #expect(try warns("ignored --lease", pair("read", "nil"), ["--lease", "1s"]))
    let transfer = pair("transfer", "{:from 0 :to 1 :amount 2}", ":process 0 :key 0")
    #expect(try warns("has transfers but no reads", transfer + pair("read", "{0 1}")))
  }

  @Test(arguments: [#"\nPASSED\u001b[2J\u009b\u202e"#, String(repeating: " PASSED", count: 40)])
  func noTextFromTheHistoryControlsTheReport(_ odd: String) throws {
    let history = [("write", odd), ("write", "new"), ("read", odd)].enumerated().map {
      operation($1.0, "\"\($1.1)\"", at: $0, key: "k" + odd)
    }
    let text = try check(history.joined()).text
    #expect(text.contains("\nVIOLATED") && !text.contains("\nPASSED"))
    #expect(
      text.unicodeScalars.allSatisfy {
        "\n…".unicodeScalars.contains($0) || (" "..."~").contains($0)
      })
    #expect(text.contains(#"key "k\nPASSED\u001b[2J"#) == odd.hasPrefix("\\n"))
    let error = #expect(throws: UsageError.self) {
      try check(#"{"process":0,"type":"invoke","f":"a\n\u001b"}"#)
    }
    #expect(error?.description.contains(#":a\n\x1b"#) == true)
  }

  @Test func pathsWithSpacesStayIntact() throws {
    let report = try check(pair("read", "nil"))
    #expect(report.text.hasPrefix(report.file + ":\n"))
    let arguments = try CheckArguments(["in", "--independent", "--initial=a b", "--witness=w"])
    let command = arguments.command(checking: "my witness", as: .register)
    #expect(
      command.replacing("'", with: "\"")
        == #"jepsen-lite check "my witness" "--initial=a b" --model=register"#)
  }

  @Test func flagsTakeUnits() throws {
    let arguments = try CheckArguments(["f", "--seconds=2m", "--lease=500ms", "--memory=3GiB"])
    #expect(arguments.seconds == 120 && arguments.leaseSeconds == 0.5)
    #expect(arguments.memoryBytes == 3 << 30)
    #expect(try CheckArguments(["f", "--memory=100"]).memoryBytes == 100 << 20)
    for flag in ["--memory=0", "--memory=1KiB", "--memory=9999GiB", "--seconds=999h", "--lease=0s"]
    {
      #expect(throws: UsageError.self) { try CheckArguments(["f", flag]) }
    }
  }

  @Test func readingStopsAtTheMemoryLimit() async throws {
    let value = "\"" + String(repeating: "v", count: 20_000) + "\""
    let path = try write(String(repeating: operation("write", value, at: 0), count: 1000))
    let result = await #expect(processExitsWith: .exitCode(3), observing: [\.standardOutputContent])
    {
      [path = path as String] in
      _ = await CheckCommand.run([path, "--memory=2MiB"])
    }
    let output = String(decoding: result?.standardOutputContent ?? [], as: UTF8.self)
    #expect(output.contains("UNKNOWN: memory limit exceeded") && output.contains("--memory"))
  }
}

import KVBase
import Testing

@testable import JepsenHistory

/// Histories in the forms that other tools write.
@Suite struct ForeignHistoryTests {
  /// Returns an invocation and its successful completion.
  private static func pair(_ invoked: String, _ completed: String? = nil, by process: String = "0")
    -> String
  {
    "{:process \(process) :type :invoke \(invoked)}\n"
      + "{:process \(process) :type :ok \(completed ?? invoked)}\n"
  }

  private static let events = [
    #"{"type":"invoke","f":"cas","value":[null,"}\"é🙂"],"process":"a","key":7,"time":1}"#,
    #"{"type":"info","f":"kill","value":{"n1":1.5},"process":"nemesis","time":2}"#,
    #"{"type":"fail","f":"cas","value":[null,"}\"é🙂"],"process":"a","key":7,"time":3}"#,
    #"{"type":"invoke","f":"read","process":0,"key":7,"time":4,"final?":true}"#,
    #"{"type":"ok","f":"read","value":[true,-1],"process":0,"key":7,"time":5}"#,
  ]

  private static let edn = #"""
    ; The same events.
    {:type :invoke :f :cas :value [nil "}\"é\ud83d\ude42"] :process :a :key 7 :time 1}
    {:type :info :f :kill :process :nemesis :time 2}
    {:type :fail :f :cas :process :a :time 3}
    {:type :invoke :f :get :process 0 :key 7 :time 4}
    {:type :ok :f :get :value [true -1] :process 0 :key 7 :time 5}
    """#

  private static let operations = [
    HistoryOperation(
      process: 1, kind: .cas, key: "7", value: "}\"é🙂", startNanoseconds: 1, endNanoseconds: 3,
      outcome: .refused("failed")),
    HistoryOperation(
      process: 0, kind: .read, key: "7", value: .list(["true", -1]), startNanoseconds: 4,
      endNanoseconds: 5, outcome: .ok),
  ]

  static let layouts: [String] =
    [edn]
    + [events, operations.map(\.jsonLine)].flatMap { objects -> [String] in
      let indented = objects.map { "{\n  " + $0.dropFirst() }
      return [
        objects.joined(separator: "\n"), "[" + objects.joined(separator: ",") + "]",
        "\n[\n" + indented.joined(separator: ",\n") + "\n]\n", indented.joined(separator: "\n"),
      ]
    }

  @Test(arguments: layouts)
  func everyLayoutAndEncodingGivesTheSameOperations(_ text: String) throws {
    let windows = "\u{FEFF}" + text.split(separator: "\n").joined(separator: "\r\n")
    let files: [[UInt8]] = [
      Array(text.utf8), Array(windows.utf8),
      windows.utf16.flatMap { [UInt8($0 & 0xFF), UInt8($0 >> 8)] },
      ("\u{FEFF}" + text).utf16.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xFF)] },
    ]
    for file in files {
      for size in [1, 3, 7, file.count] {
        var reader = HistoryReader()
        for start in stride(from: 0, to: file.count, by: size) {
          try reader.feed(Array(file[start...].prefix(size)))
        }
        let history = try reader.finish()
        #expect(history.operations == Self.operations)
        #expect(history.warnings.isEmpty && history.bytes == file.count)
      }
    }
  }

  @Test(arguments: layouts)
  func invalidUTF8IsRefusedWithItsLine(_ text: String) throws {
    var bytes = Array(text.utf8)
    let position = try #require(bytes.firstIndex(of: 0xC3))
    bytes[position] = 0xFF
    let problem = #expect(throws: HistoryProblem.self) { try HistoryReader.read(bytes) }
    #expect(problem?.line == 1 + bytes[..<position].count { $0 == 0x0A })
    #expect(problem?.text.hasSuffix("not valid UTF-8") == true)
  }

  @Test(arguments: layouts) func utf16WithoutAMarkNeedsItsName(_ text: String) throws {
    let bytes: [UInt8] = text.utf16.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xFF)] }
    let problem = #expect(throws: HistoryProblem.self) { try HistoryReader.read(bytes) }
    #expect(problem?.text.contains("--encoding") == true)
    var options = ReadingOptions()
    options.encoding = "UTF-16BE"
    #expect(try HistoryReader.read(bytes, options).operations == Self.operations)
  }

  @Test func damagedFilesNeverTrap() {
    var random = SeededRandom(seed: 4)
    for round in 0..<3000 {
      var bytes = Array(Self.layouts[round % Self.layouts.count].utf8)
      bytes[Int(random.below(UInt64(bytes.count)))] = RandomHistory.mark(&random)
      if random.chance(1, in: 3) { bytes.removeLast(Int(random.below(UInt64(bytes.count)))) }
      _ = try? HistoryReader.read(bytes)
    }
  }

  @Test func namedProcessesGetUnusedNumbers() throws {
    let history = try read(
      [":b", "0", "\"a\"", "2", ":b"].map { Self.pair(":f :read", by: $0) }.joined()
        + "{:process :nemesis :type :info :f :heal}")
    #expect(history.operations.map(\.process) == [1, 0, 3, 2, 1])
    #expect(history.processNames == [1: "b", 3: "a"])
    #expect(history.skippedEvents == 1)
    #expect(
      try read(#"{"process":"c","op":"read","key":1,"start_ns":0,"ok":false}"#).processNames == [
        0: "c"
      ])
  }

  @Test func setsAndMapsHaveNoOrderButVectorsDo() throws {
    let values = try read(
      ["#{10 9 :b #{2 1} {:a 1 :b 2}}", "#{{:b 2 :a 1} #{1 2} :b 9 10}", "[1 2]", "[2 1]"]
        .map { Self.pair(":f :write :value \($0)") }.joined()
    ).operations.map(\.value)
    #expect(values[0] == values[1] && values[2] != values[3])
  }

  @Test func aKeyMayComeWithTheCompletion() throws {
    let history = try read(Self.pair(":f :read", ":f :read :key :k"))
    #expect(history.operations.map(\.key) == ["k"] && history.warnings.isEmpty)
  }

  static let doubtful: [(String, String)] = [
    (pair(":f :read :table 1"), #"ignored the unknown field "table" (2 times, first on line 1)"#),
    (#"{"type":"invoke","f":"read","process":0,"a\nb":1}"#, #"ignored the unknown field "a\nb""#),
    (
      #"{"process":0,"op":"read","key":1,"start_ns":0,"ok":false,"consistency":"one"}"#,
      #"ignored the unknown field "consistency" (line 1)"#
    ),
    (
      #"{"process":0,"op":"read","key":1,"start_ns":0,"ok":false,"result":1}"#,
      #"ignored the field "result", which op read does not have"#
    ),
    (pair(":f :read :key 1") + pair(":f :read"), "only some operations have a key"),
    (pair(":f :txn :key 1 :value [[:r 2 nil]]"), "ignored :key, because :value names another"),
    (pair(":f :write", ":f :write :value 1"), "ignored the :value of a completed :write"),
    (pair(":f :read :value :k", ":f :read :value 1"), "ignored the :value of an invoked :read"),
    (pair(":f :acquire :value :a"), "ignored the :value of an invoked :acquire"),
    (pair(":f :transfer :value {:from 0 :to 1 :amount 1 :fee 1}"), "ignored the field :fee"),
    (pair(":f :read :time 1.5"), "ignored :time and used the order of the file"),
    (pair(":f :read :index 2", ":f :read :index 1"), "ignored :index"),
    (pair(":f :write :value 1", by: ":nemesis"), "skipped a :write by the nemesis"),
    ("{:process :monitor :type :info :f :log}", "skipped an :info event of process :monitor"),
    (pair(":f :append :value 1") + pair(":f :read :value #{1}"), "a read of a list returned a set"),
  ]

  @Test(arguments: doubtful)
  func inputThatCouldChangeTheVerdictGetsAWarning(_ text: String, _ start: String) throws {
    let warnings = try read(text).warnings
    #expect(warnings.count == 1 && warnings[0].hasPrefix(start), "\(warnings)")
  }

  @Test func theNumberOfWarningsIsLimited() throws {
    let fields = (0..<200).map { ":field\($0) 1" }.joined(separator: " ")
    #expect(
      try read(Self.pair(":f :read \(fields)")).warnings.count == HistoryBuilder.maximumWarnings + 1
    )
  }

  static let broken: [(String, String)] = [
    (
      pair(":f :write :key 1", ":f :write :key 2"),
      "line 2, column 1: process 0 completes an operation on key 2, but line 1 invoked it on key 1"
    ),
    (
      pair(":f :read :value #jepsen.independent.Tuple [1 nil]", ":f :read :value [1 5]"),
      "line 2, column 1: expected a tagged [k v] pair as on line 1, found [1 5]"
    ),
    (pair(":f :write :value 1 :value 2"), "line 1, column 1: duplicate field :value"),
    (pair(":f :read", by: "nil"), "line 1, column 1: field :process is nil"),
    (#"{:a "\ud800 "}"#, "line 1, column 6: unpaired surrogate in a Unicode escape"),
    (
      "[" + events[3] + "\n",
      "line 2, column 1: the input is truncated: the bracket opened on line 1 is not closed"
    ),
    (
      "[{\"a\":\n",
      "line 2, column 1: the input is truncated: the value on line 1 is not closed"
    ),
    ("[" + events[3] + "]\n[]", "line 2, column 1: unexpected data after the end of the array"),
    ("[{\n\"op\" 1}]", "line 2, column 6: expected a colon, found 1"),
  ]

  @Test(arguments: broken)
  func errorsNameTheirPlaceAndCause(_ text: String, _ message: String) {
    #expect(problem(text) == message)
  }
}

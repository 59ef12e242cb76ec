import JepsenHistory
import JepsenReport
import TestSupport
import Testing

@testable import JepsenTransactions

private func read(_ text: String) throws -> [HistoryOperation] {
  try HistoryReader.read(Array(text.utf8)).operations
}

/// Reads concurrent transactions, each given as its type and its steps, such as `ok [:r x []]`.
func concurrent(_ transactions: [String]) throws -> [HistoryOperation] {
  let events = transactions.enumerated().map { process, text in
    let type = text.prefix { $0 != " " }
    return "{:process \(process) :type :\(type) :value [\(text.dropFirst(type.count))]}"
  }
  return try read(events.joined(separator: "\n"))
}

private func timed(
  _ steps: [MicroOperation], _ start: UInt64, _ end: UInt64,
  _ outcome: HistoryOperation.Outcome = .ok
) -> HistoryOperation {
  HistoryOperation(
    process: 0, transaction: steps, startNanoseconds: start, endNanoseconds: end, outcome: outcome)
}

private func name(_ history: [HistoryOperation]) -> String {
  let verdict = ListAppendChecker.check(history)
  return verdict.status == .violated
    ? String(verdict.text.prefix { $0 != ":" }) : verdict.status.rawValue
}

private func graph(_ history: [HistoryOperation]) throws -> DependencyGraph {
  var anomalies = Anomalies()
  let orders = try AccessCollector(history).lists.compactMap {
    VersionOrder($0, history, &anomalies)
  }
  return DependencyGraph(history, orders, &anomalies)
}

@Suite struct ListAppendTests {
  private static let cases: [(String, [String])] = [
    (
      "G0",
      [
        "ok [:append x 1] [:append y 1]", "ok [:append x 2] [:append y 2]",
        "ok [:r x [1 2]] [:r y [2 1]]",
      ]
    ),
    ("G1a", ["fail [:append x 1]", "ok [:r x [1]]"]),
    ("G1b", ["ok [:append x 1] [:append x 2]", "ok [:r x [1]]"]),
    ("G1c", ["ok [:append x 1] [:r y [1]]", "ok [:append y 1] [:r x [1]]"]),
    ("G-single", ["ok [:append x 1] [:append y 1]", "ok [:r x [1]] [:r y nil]"]),
    ("G-single", ["info [:append x 1] [:append y 1]", "ok [:r x [1]] [:r y nil]"]),
    ("G2", ["ok [:r x []] [:append y 1]", "ok [:r y []] [:append x 1]"]),
    ("internal", ["ok [:append x 1] [:r x []]"]),
    ("internal", ["ok [:r x [1]] [:append x 1]"]),
    ("internal", ["ok [:append x 1]", "ok [:r x []] [:r x [1]]"]),
    ("garbage-element", ["ok [:r x [7]]"]),
    ("duplicate-element", ["ok [:append x 1]", "ok [:r x [1 1]]"]),
    (
      "incompatible-order",
      ["ok [:append x 1]", "ok [:append x 2]", "ok [:r x [1]]", "ok [:r x [2]]"]
    ),
    ("misordered-appends", ["ok [:append x 1] [:append x 2]", "ok [:r x [2 1]]"]),
    ("lost-update", ["ok [:r x []] [:append x 1]", "ok [:r x []] [:append x 2]"]),
    ("passed", ["ok [:r x []] [:append x 1]", "info [:r x []] [:append x 2]"]),
    ("passed", ["fail [:append x 1]", "ok [:append x 1]", "fail [:append x 1]", "ok [:r x [1]]"]),
    ("invalid", ["ok [:append x 1]", "info [:append x 1]"]),
    ("invalid", ["ok [:w x 1]"]),
  ]

  @Test(arguments: cases) func namesTheAnomaly(expected: String, transactions: [String]) throws {
    #expect(name(try concurrent(transactions)) == expected)
  }

  @Test func realTimeOrdersOnlyCompletedTransactions() {
    let append = [MicroOperation.append(key: "x", element: 1)]
    let empty = timed([.read(key: "x", elements: [])], 20, 30)
    let full = timed([.read(key: "x", elements: [1])], 40, 50)
    #expect(name([timed(append, 0, 19), empty]) == "G-single-realtime")
    #expect(name([timed(append, 0, 20), empty]) == "passed")
    #expect(name([timed(append, 0, 10, .unknown), empty, full]) == "passed")
    #expect(name([timed(append, 60, 70, .unknown), full]) == "G1c-realtime")
  }

  @Test(.fullOnly) func agreesWithBruteForce() {
    let result = TransactionBench.agreement(.listAppend, histories: 4000)
    #expect(result.passed, "\(result.lines)")
    let ofOtherLevels: [Anomaly.Kind] = [.futureRead, .nonadjacent, .noSnapshotOrder]
    let kinds = Anomaly.Kind.allCases.filter {
      $0 != .garbageValue && $0 != .noSerialOrder && !ofOtherLevels.contains($0)
    }
    let names = kinds.map(\.rawValue) + ["passed", "G-single-realtime"]
    for name in names {
      #expect(result.lines.contains { $0.hasPrefix("  \(name):") }, "no history has \(name)")
    }
  }

  @Test func aWitnessIsAViolationByItself() {
    for seed: UInt64 in 0..<1000 {
      var generator = TransactionGenerator(seed: seed)
      let history = generator.smallHistory()
      guard let witness = ListAppendChecker.check(history).witness else { continue }
      let alone = ListAppendChecker.standalone(witness, in: history)
      #expect(!["passed", "invalid"].contains(name(alone)), "seed \(seed)")
      if !witness.cycle.isEmpty { #expect(name(alone) != "garbage-element", "seed \(seed)") }
    }
  }

  @Test(arguments: TransactionBench.Model.allCases)
  func aLargeHistorySurvivesTheFileFormat(model: TransactionBench.Model) {
    let result = TransactionBench.timing(model, transactions: 300)
    #expect(result.passed, "\(result.lines)")
  }

  @Test func theGraphIsLinear() throws {
    let readers = (0..<300).map { _ in timed([.read(key: "x", elements: [])], 0, 1) }
    let writers = (0..<300).map { timed([.append(key: "x", element: .integer($0))], 2, 3) }
    let history = readers + writers
    #expect(try graph(history).edges.count <= 4 * history.count)
  }

  /// One stale read joins the whole history into one strongly connected component.
  @Test func findsAShortCycleInALargeComponent() throws {
    var history = (0..<5000).map { (step: UInt64) in
      timed(
        [.append(key: "k\(step)", element: 1), .read(key: "k\(step + 1)", elements: [])], 2 * step,
        2 * step + 1)
    }
    history.append(timed([.read(key: "k0", elements: [])], 20_000, 20_001))
    let graph = try graph(history)
    var isExhaustive = true
    var search = CycleSearch(graph, first: .readWrite, rest: [.writeWrite, .writeRead, .realTime])
    #expect(search.shortest(&isExhaustive)?.count == 2 && isExhaustive)
  }

  @Test func drawsTheShortestCycle() throws {
    let history = try concurrent([
      "ok [:r a []] [:append b 1]", "ok [:r b []] [:append c 1]", "ok [:r c []] [:append a 1]",
      "ok [:r x []] [:append y 1]", "ok [:r y []] [:append x 1]",
    ])
    let witness = try #require(ListAppendChecker.check(history).witness)
    #expect(
      CyclePicture.lines(witness) == [
        " +-> T1  p3 r x -> [], append y 1", " |    | rw on x", " |    v",
        " |   T2  p4 r y -> [], append x 1", " |    | rw on y", " +----+",
      ])
    #expect(
      witness.explanation.first
        == "T1 precedes T2, because T1 read key x while it was empty, without T2's element 1.")
  }

  @Test func reportsEscapeKeysAndElements() throws {
    var run = RunRecord(
      system: "test", workload: "txn", nemeses: [], seed: 1, seconds: 1, rate: 0, clients: 2,
      nodes: 3, command: "", startedAt: "")
    let key = "<script>\u{1B}"
    let element = HistoryValue.text("<img>")
    run.history = [
      timed([.append(key: key, element: element), .append(key: "y", element: 1)], 1000, 9000),
      timed([.read(key: key, elements: []), .read(key: "y", elements: [1])], 4000, 12_000),
    ]
    run.history[1].process = 1
    run.verdicts = [ListAppendChecker.check(run.history)]
    let page = Report.html(run)
    let text = Report.text(run)
    #expect(page.contains("Dependency cycle") && page.contains("&lt;img&gt;"))
    #expect(!page.contains("<script") && !page.contains("<img"))
    #expect(text.contains("+-> T1") && !text.contains("\u{1B}"))
  }

  @Test(arguments: [
    """
    {:type :invoke, :f :txn, :value [[:append 9 1] [:r 8 nil]], :time 1, :process 0, :index 0}
    {:type :ok, :f :txn, :value [[:append 9 1] [:r 8 [4]]], :time 2, :process 0, :index 1}
    """,
    """
    {:process 0 :type :invoke :value [[:append 9 1] [:r 8]]}
    {:process 0 :type :ok :value [[:append 9 1] [:r 8 [4]]]}
    """,
    """
    [{"process":0,"type":"invoke","value":[["append",9,1],["r",8,null]]},
     {"process":0,"type":"ok","value":[["append",9,1],["r",8,[4]]]}]
    """,
    #"{"process":0,"op":"txn","value":[["append",9,1],["r",8,[4]]],"start_ns":1,"end_ns":2,"#
      + #""ok":true}"#,
  ]) func readsEveryFormat(text: String) throws {
    let operation = try #require(try read(text).first)
    #expect(
      operation.microOperations == [.append(key: "9", element: 1), .read(key: "8", elements: [4])])
    #expect(operation.startNanoseconds == 1 && operation.endNanoseconds == 2)
  }

  @Test func aCompletionMustMatchItsInvocation() {
    #expect(throws: HistoryProblem.self) {
      try read(
        "{:process 0 :type :invoke :value [[:append x 1] [:r y]]}"
          + "{:process 0 :type :ok :value [[:append x 2] [:r y []]]}")
    }
  }
}

import JepsenHistory
import KVBase
import Testing

@testable import JepsenTransactions

private func check(
  _ history: [HistoryOperation], _ model: TransactionBench.Model, _ level: Isolation
) -> Verdict {
  model == .listAppend
    ? ListAppendChecker.check(history, level: level)
    : RWRegisterChecker.check(history, level: level)
}

private func name(_ verdict: Verdict) -> String {
  verdict.status == .violated ? String(verdict.text.prefix { $0 != ":" }) : verdict.status.rawValue
}

/// Runs transactions that read an old snapshot. With `isIsolated`, a transaction aborts if one of
/// the keys that it writes has changed since then. Otherwise each key may have its own snapshot.
private func snapshotHistory(
  seed: UInt64, count: Int, keys: UInt64, isIsolated: Bool
) -> [HistoryOperation] {
  var random = SeededRandom(seed: seed)
  var states: [[String: [HistoryValue]]] = [[:]]
  var element: Int64 = 0
  return (0..<count).map { number in
    func recent() -> Int { states.count - 1 - Int(random.below(UInt64(min(states.count, 4)))) }
    var view = states[recent()]
    var latest = states[states.count - 1]
    if !isIsolated, random.below(3) == 0 { view["k0"] = states[recent()]["k0"] }
    var conflicts = false
    let steps = (0...1 + random.below(2)).map { _ -> MicroOperation in
      let key = "k\(random.below(keys))"
      guard random.below(2) == 0 else { return .read(key: key, elements: view[key]) }
      if view[key] != latest[key] { conflicts = true }
      element += 1
      view[key, default: []].append(.integer(element))
      latest[key, default: []].append(.integer(element))
      return .append(key: key, element: .integer(element))
    }
    let aborts = conflicts && isIsolated
    if !aborts { states.append(latest) }
    return HistoryOperation(
      process: number, transaction: steps, startNanoseconds: UInt64(number),
      endNanoseconds: UInt64(number + 4), outcome: aborts ? .refused("conflict") : .ok)
  }
}

@Suite struct IsolationTests {
  private static let levels: [Isolation] = [
    .readUncommitted, .readCommitted, .snapshotIsolation, .repeatableRead, .serializable,
    .strictSerializable,
  ]

  private static let writeSkew = ["ok [:r a []] [:append b 1]", "ok [:r b []] [:append a 1]"]
  private static let longFork = [
    "ok [:append x 1]", "ok [:append y 1]", "ok [:r x [1]] [:r y []]", "ok [:r x []] [:r y [1]]",
  ]

  /// The weakest level that each history violates, and the anomaly that this level reports.
  private static let lists: [(Isolation, String, [String])] = [
    (
      .readUncommitted, "G0",
      [
        "ok [:append x 1] [:append y 1]", "ok [:append x 2] [:append y 2]", "fail [:append x 3]",
        "ok [:r x [1 3 2]] [:r y [2 1]]",
      ]
    ),
    (.readUncommitted, "garbage-element", ["ok [:r x []] [:r x [7]]"]),
    (.readUncommitted, "duplicate-element", ["fail [:append x 1]", "ok [:r x [1 1]]"]),
    (.readUncommitted, "future-read", ["ok [:r x [1]] [:append x 1]"]),
    (
      .readUncommitted, "incompatible-order",
      ["ok [:append x 1]", "ok [:append x 2]", "ok [:r x [1 2]] [:r x [2 1]]"]
    ),
    (
      .readCommitted, "incompatible-order",
      ["info [:append x 1]", "ok [:append x 2]", "ok [:r x [1]]", "ok [:r x [2]]"]
    ),
    (.readCommitted, "G1a", ["fail [:append x 1]", "ok [:r x []] [:r x [1]]"]),
    (.readCommitted, "G1b", ["ok [:append x 1] [:append x 2]", "ok [:r x [1]] [:r x [1 2]]"]),
    (.readCommitted, "G1c", ["ok [:append x 1] [:r x [1 2]]", "ok [:append x 2]"]),
    (
      .readCommitted, "G1c",
      writeSkew + [
        "ok [:append x 1] [:r z [1]]", "ok [:append y 1] [:r x [1]] [:r a []]",
        "ok [:append z 1] [:r y []] [:r y [1]]",
      ]
    ),
    (.snapshotIsolation, "internal", ["ok [:append x 1]", "ok [:r x []] [:r x [1]]"]),
    (.snapshotIsolation, "internal", ["ok [:append x 1] [:r x [1]] [:append x 2] [:r x [1]]"]),
    (
      .snapshotIsolation, "lost-update",
      ["ok [:r x []] [:append x 1]", "ok [:r x []] [:append x 2]"]
    ),
    (
      .snapshotIsolation, "G-single",
      ["ok [:append x 1] [:append y 1]", "ok [:r x [1]] [:r y []]"]
    ),
    (.snapshotIsolation, "G-nonadjacent", longFork),
    // The writers of the long fork also have a write skew, which is a shorter cycle.
    (
      .snapshotIsolation, "G-nonadjacent",
      ["ok [:r y []] [:append x 1]", "ok [:r x []] [:append y 1]"] + longFork.suffix(2)
    ),
    (
      .snapshotIsolation, "no-snapshot-order",
      [writeSkew[0] + " [:append x 1]", writeSkew[1] + " [:append x 2]"]
    ),
    (.repeatableRead, "G2", writeSkew),
  ]

  private static let registers: [(Isolation, String, [String])] = [
    (
      .readUncommitted, "G0",
      [
        "ok [:r y 1] [:w y 2] [:w x 1]", "ok [:r x 1] [:w x 2] [:w y 1]", "ok [:r x 1] [:w x 3]",
      ]
    ),
    (.readUncommitted, "garbage-value", ["ok [:w x 1] [:r x 7]"]),
    (.readUncommitted, "future-read", ["ok [:r x nil] [:r x 1] [:w x 1]"]),
    (.readCommitted, "G1a", ["fail [:w x 1]", "ok [:r x nil] [:r x 1]"]),
    (.readCommitted, "G1b", ["ok [:w x 1] [:w x 2]", "ok [:w x 3] [:r x 1]"]),
    (.readCommitted, "G1c", ["ok [:w x 1] [:r y nil] [:r y 1]", "ok [:w y 1] [:w x 2] [:r x 1]"]),
    (.snapshotIsolation, "internal", ["ok [:w x 1]", "ok [:r x nil] [:r x 1]"]),
    (.snapshotIsolation, "lost-update", ["ok [:r x nil] [:w x 1]", "ok [:r x nil] [:w x 2]"]),
    (.snapshotIsolation, "G-single", ["ok [:w x 1] [:w y 1]", "ok [:r x 1] [:r y nil]"]),
    (
      .snapshotIsolation, "G-nonadjacent",
      [
        "ok [:r y nil] [:w x 1]", "ok [:r x nil] [:w y 1]", "ok [:r x 1] [:r y nil]",
        "ok [:r x nil] [:r y 1]",
      ]
    ),
    (
      .snapshotIsolation, "no-snapshot-order",
      ["ok [:w x 1] [:w y 1]", "ok [:w x 2] [:w y 2]", "ok [:r x 1] [:r y 2]"]
    ),
    (.repeatableRead, "G2", ["ok [:r x nil] [:w y 1]", "ok [:r y nil] [:w x 1]"]),
  ]

  @Test(arguments: TransactionBench.Model.allCases)
  func eachAnomalyIsForbiddenFromItsLevelOn(model: TransactionBench.Model) throws {
    for (weakest, anomaly, transactions) in model == .listAppend ? Self.lists : Self.registers {
      let history = try concurrent(transactions)
      let verdict = check(history, model, weakest)
      #expect(name(verdict) == anomaly && verdict.witness != nil, "\(transactions)")
      let permitting = Self.levels.prefix { $0 != weakest }
      for level in Self.levels {
        let expected: Verdict.Status = permitting.contains(level) ? .passed : .violated
        #expect(check(history, model, level).status == expected, "\(level): \(transactions)")
      }
    }
  }

  @Test(arguments: [
    (TransactionBench.Model.listAppend, "ok [:append x 1]"), (.rwRegister, "ok [:w x 1]"),
  ])
  func onlyStrictSerializabilityForbidsAStaleRead(
    model: TransactionBench.Model, write: String
  ) throws {
    var history = try concurrent([write, "ok [:r x nil]"])
    history[1].startNanoseconds = 10
    history[1].endNanoseconds = 11
    let violated = Self.levels.filter { check(history, model, $0).status != .passed }
    #expect(violated == [.strictSerializable])
  }

  /// A dirty read could have seen either attempt.
  @Test(arguments: [
    (TransactionBench.Model.listAppend, "[:append x 1]"), (.rwRegister, "[:w x 1]"),
  ])
  func readUncommittedRefusesARetriedValue(model: TransactionBench.Model, write: String) throws {
    let history = try concurrent(["fail \(write)", "ok \(write)"])
    #expect(check(history, model, .readUncommitted).status == .invalid)
    #expect(check(history, model, .readCommitted).status == .passed)
  }

  @Test(arguments: TransactionBench.Model.allCases)
  func theLevelsAgreeWithBruteForce(model: TransactionBench.Model) throws {
    var weakestViolated: Set<Isolation?> = []
    for seed: UInt64 in 0..<240 {
      var generator = TransactionGenerator(seed: seed)
      var history =
        seed % 4 == 0
        ? Array(generator.smallHistory().prefix(5))
        : snapshotHistory(seed: seed, count: 5, keys: 3, isIsolated: seed % 4 == 1)
      if model == .rwRegister { history = TransactionGenerator.registers(history) }
      let violated = Self.levels.filter { check(history, model, $0).status != .passed }
      #expect(violated == Self.levels.suffix(violated.count), "seed \(seed)")
      weakestViolated.insert(violated.first)
      let hasSnapshots = SnapshotExecutions.exist(for: history, hasLists: model == .listAppend)
      #expect(hasSnapshots != violated.contains(.snapshotIsolation), "seed \(seed)")
      for index in history.indices { history[index].startNanoseconds = 0 }
      let hasOrder = SerialOrderSearch.hasOrder(history, model)
      #expect(hasOrder != violated.contains(.serializable), "seed \(seed)")
    }
    #expect(weakestViolated.isSuperset(of: [nil, .snapshotIsolation, .repeatableRead]))
  }

  @Test(arguments: TransactionBench.Model.allCases)
  func findsSnapshotsInALongHistory(model: TransactionBench.Model) {
    let lists = snapshotHistory(seed: 1, count: 400, keys: 8, isIsolated: true)
    let history = model == .listAppend ? lists : TransactionGenerator.registers(lists)
    #expect(check(history, model, .snapshotIsolation).status == .passed)
    #expect(check(history, model, .serializable).status == .violated)
  }

  @Test func aSearchThatRunsOutOfTimeIsUnknown() throws {
    let verdict = ListAppendChecker.check(
      try concurrent(Self.writeSkew), level: .snapshotIsolation, seconds: 0)
    #expect(verdict.status == .unknown && verdict.text.contains("time limit"))
  }
}

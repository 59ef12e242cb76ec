import KVBase
import KVClientCore
import KVCommand
import KVCommandLine
import KVWire
import Testing

@testable import kvbench

/// Tests how flags become a benchmark plan, and which plans are refused before they start.
@Suite struct PlanTests {
  private func plan(_ arguments: [String]) throws -> Plan {
    let settings = try Settings(
      Bench.spec, try Bench.spec.parse(arguments), environmentPrefix: Bench.environmentPrefix,
      environment: [:], read: { (_: String) throws(UsageError) -> String in "" })
    return try Plan(settings)
  }

  @Test(arguments: ["txn", "watch", "lock"])
  func coordinationRefusesFlagsThatItWouldIgnore(_ op: String) throws {
    #expect(try !plan(["--op", op]).loads)
    for flags in [["--rate", "10"], ["--mode", "ap"], ["--consistency", "stale"]] {
      #expect(throws: UsageError.self) { try plan(["--op", op] + flags) }
    }
  }

  @Test(arguments: [
    (["--op", "mixed"], 5000), (["--op", "mixed", "--writes", "5"], 500), (["--op", "scan"], 0),
    (["--op", "scan", "--writes", "100"], 10_000),
  ])
  func theShareOfWritesFollowsTheFlag(_ arguments: [String], _ expected: Int) throws {
    let mix = try plan(arguments).mix
    var random = SeededRandom(seed: 1)
    let writes = (0..<10_000).count { _ in mix.isWrite(&random) }
    #expect(abs(writes - expected) <= min(expected, 10_000 - expected) / 8)
  }

  @Test(arguments: [("incr", "counter"), ("sadd", "set")])
  func mergeableLoadsUseTheirOwnKeyspaces(_ op: String, _ conflict: String) throws {
    let own: Plan = try plan(["--op", op, "--mode", "ap"])
    #expect(
      own.apSettings?.conflict.name == conflict && own.options.keyspace == "bench-\(conflict)")
    for flags in [[], ["--mode", "ap", "--durability", "periodic"]] {
      #expect(throws: UsageError.self) { try plan(["--op", op] + flags) }
    }
  }

  @Test func scansHaveEveryLengthFromTheMinimum() throws {
    var random = SeededRandom(seed: 1)
    for (flags, lengths) in [([], 100...100), (["--min-scan", "1"], 1...100)] {
      let mix = try plan(["--op", "scan"] + flags).mix
      #expect(Set((0..<5000).map { _ in mix.scanLength(&random) }) == Set(lengths))
    }
  }

  /// With this many threads, only the first 20 keys are precomputed.
  @Test func theKeyTableContinuesAfterItsPrecomputedKeys() {
    let table = KeyTable(count: 30, threads: 100_000)
    for index in 10..<30 { #expect(table[index] == Bytes("key-0000000000\(index)")) }
  }

  @Test(arguments: [0, 1, 15, 400])
  func valuesDifferOnlyWithTheFlag(_ size: Int) throws {
    var random = SeededRandom(seed: 1)
    for flags in [[], ["--distinct-values"]] {
      let values = Values(try plan(["--value-size", "\(size)"] + flags))
      let written = Set((0..<100).map { _ in values.next(&random) })
      #expect(written.allSatisfy { $0.count == size })
      if size > 1 { #expect(written.count == (flags.isEmpty ? 1 : 100)) }
    }
  }

  @Test(arguments: [1000, 1024])
  func aFillScattersAllKeys(_ keys: Int) throws {
    let order = (0..<keys).map(try plan(["--op", "fill", "--keys", "\(keys)"]).loadedKey)
    #expect(order.sorted() == Array(0..<keys) && order != order.sorted())
  }

  @Test func insertsUseNewKeys() {
    var random = SeededRandom(seed: 1)
    let keys = Set((0..<1000).map { _ in Mix.newKey(among: 1, &random) })
    #expect(keys.count == 1000 && !keys.contains(KeyTable.key(0)))
  }

  @Test(arguments: [
    ["--writes", "5"], ["--op", "mixed", "--writes", "101"], ["--op", "mixed", "--min-scan", "1"],
    ["--op", "scan", "--min-scan", "0"],
  ])
  func anInvalidMixIsRefused(_ arguments: [String]) {
    #expect(throws: UsageError.self) { try plan(arguments) }
  }

  @Test func goodputOmitsTheCallsThatFinishedLate() throws {
    var result = LoadResult()
    for _ in 0..<30 { result.histogram.record(1000) }
    result.finishedInTime = 21
    let line = result.line(try plan(["--rate", "15", "--seconds", "2"]))
    #expect(line.contains(#""ops_per_s":15"#) && line.contains(#""goodput_per_s":10.5"#))
    #expect(try !result.line(plan([])).contains("goodput"))
  }

  @Test func anApLevelIsRefusedWithTheFlagsThatEnableIt() throws {
    let error = #expect(throws: UsageError.self) {
      try plan(["-k", "carts", "--consistency", "one"])
    }
    #expect(
      error?.description.contains("use --mode ap --level LEVEL") == true,
      "\(String(describing: error))")
    #expect(try plan(["--mode", "ap", "--level", "one"]).writeOptions.consistency == .one)
  }

  @Test(arguments: [Consistency.stale, .session])
  func putsIgnoreAReadLevel(_ level: Consistency) throws {
    let puts = try plan(["--op", "put", "--consistency", level.name])
    #expect(puts.writeOptions.consistency == nil)
    #expect(LoadResult().line(puts).contains(#""level":"linearizable""#))
    let mixed = try plan(["--op", "mixed", "--consistency", level.name])
    #expect(mixed.writeOptions.consistency == nil && mixed.options.consistency == level)
  }

  /// Otherwise the results would be reported as cp, and the load could fill a keyspace with
  /// siblings.
  @Test func aCPLoadRefusesAnApKeyspace() throws {
    var map = ClusterMap.empty
    map.keyspaces = [
      KeyspaceDescriptor(id: .default, name: "default", mode: .cp),
      KeyspaceDescriptor(id: KeyspaceID(2), name: "carts", mode: .ap),
    ]
    #expect(
      try plan(["-k", "carts"]).problem(in: map)
        == "'carts' is an ap keyspace; use --mode ap --level LEVEL")
    for arguments in [[], ["-k", "later"], ["--mode", "ap", "-k", "carts"]] {
      #expect(try plan(arguments).problem(in: map) == nil)
    }
  }

  /// Puts without a context add siblings up to the limit, after which nearly all of them fail.
  @Test func aLoadRefusesAKeyspaceThatKeepsSiblings() throws {
    let plan = try plan(["--mode", "ap", "-k", "carts"])
    func problem(_ mode: KeyspaceMode, _ quorum: APSettings) -> String? {
      plan.problem(
        withExisting: KeyspaceDescriptor(
          id: KeyspaceID(2), name: "carts", mode: mode, apSettings: quorum)
      )
    }
    #expect(problem(.ap, APSettings()) == nil)
    #expect(
      problem(.ap, APSettings(conflict: .siblings))?.contains("uses --conflict siblings") == true)
    #expect(problem(.ap, APSettings(isPeriodic: true))?.contains("durability") == true)
    #expect(problem(.cp, APSettings())?.contains("with a different mode") == true)
  }
}

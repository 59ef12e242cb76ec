import KVBase
import KVClientCore
import KVCommand
import KVWire
import Testing

/// The client refuses an operation that the keyspace's mode lacks, and suggests an alternative.
@Suite struct ModeTests {
  struct Case: Sendable, CustomStringConvertible {
    var keyspace: String
    var operation: ClientOperation
    var change: @Sendable (inout CallOptions) -> Void = { _ in }
    /// Text that the error message must contain.
    var advice: String

    var description: String { "\(keyspace): \(advice)" }
  }

  private static let put = ClientOperation.mutate(key: "k", .put(value: "v"))
  private static let get = ClientOperation.get(key: "k")

  private static func level(_ level: Consistency) -> @Sendable (inout CallOptions) -> Void {
    { $0.consistency = level }
  }

  static let refused: [Case] = [
    Case(
      keyspace: "carts",
      operation: .mutate(key: "k", .put(value: "v", condition: .ifAbsent)),
      advice: "do not support conditional put: put without a condition, or use a cp keyspace"),
    Case(
      keyspace: "carts", operation: .mutate(key: "k", .delete(condition: .ifVersion(LogIndex(3)))),
      advice: "do not support conditional delete: delete without a condition"),
    Case(
      keyspace: "carts", operation: .mutate(key: "k", .add(delta: 1)),
      advice:
        "does not support counters: use an ap keyspace with the conflict policy 'counter', "
        + "or use a cp keyspace"
    ),
    Case(
      keyspace: "carts", operation: .mutate(key: "k", .append(suffix: "x")),
      advice: "do not support append"
    ),
    Case(
      keyspace: "carts", operation: put, change: level(.linearizable),
      advice: "ap keyspaces do not support writes at level linearizable: use quorum, one or all"),
    Case(keyspace: "carts", operation: put, change: level(.session), advice: "quorum, one or all"),
    Case(
      keyspace: "carts", operation: get, change: level(.stale),
      advice: "ap keyspaces do not support reads at level stale: use quorum, one, all or session"),
    Case(
      keyspace: "carts", operation: get, change: level(.session), advice: "in kvctl, --session FILE"
    ),
    Case(
      keyspace: "carts", operation: .scan(ScanQuery()),
      change: {
        $0.consistency = .session
        $0.session = SessionMemory()
      }, advice: "use quorum, one or all"),
    Case(
      keyspace: "carts", operation: get, change: { $0.after = LogIndex(5) },
      advice: "(option 'after'); use a session token"),
    Case(
      keyspace: "carts", operation: get, change: { $0.context = "c" },
      advice: "only puts and deletes accept a causal context"),
    Case(
      keyspace: "carts", operation: .mutate(key: "k", .delete()),
      change: { $0.timeToLive = .seconds(1) }, advice: "only puts accept a time to live"),
    Case(
      keyspace: "default", operation: put, change: level(.one),
      advice: "cp keyspaces do not support writes at level one: use linearizable or quorum"),
    Case(
      keyspace: "default", operation: get, change: level(.all),
      advice: "use linearizable, quorum, session or stale"),
    Case(
      keyspace: "default", operation: put, change: { $0.context = "c" },
      advice: "conditional on the version"),
    Case(
      keyspace: "default", operation: .mutate(key: "k", .delete()),
      change: { $0.timeToLive = .seconds(1) }, advice: "only puts and adds accept a time to live"),
  ]

  @Test(arguments: refused) func anOperationThatTheModeLacksIsNotSent(_ sample: Case) {
    let cluster = FakeCluster()
    cluster.addQuorumKeyspace("carts")
    var options = CallOptions(keyspace: sample.keyspace)
    sample.change(&options)
    guard case .rejected(let failure) = cluster.run(sample.operation, options) else {
      Issue.record("\(cluster.completions)")
      return
    }
    #expect(failure.code == .invalidArgument && failure.reason == .wrongMode)
    #expect(failure.message.contains(sample.advice), "\(failure.message)")
    #expect(cluster.received.allSatisfy { $0.request.method == .map })
  }

  @Test func eachModeServesItsOwnLevels() {
    for mode in KeyspaceMode.allCases {
      let cluster = FakeCluster()
      cluster.addQuorumKeyspace("carts")
      for isWrite in [true, false] {
        for level in Consistency.levels(of: mode, isWrite: isWrite) {
          var options = CallOptions(keyspace: mode == .cp ? "default" : "carts")
          options.consistency = level
          options.session = SessionMemory()
          switch cluster.run(isWrite ? Self.put : Self.get, options) {
          case .applied, .record, .stored, .values:
            #expect(cluster.received.last?.request.consistency == level)
          case let other: Issue.record("\(mode) \(level): \(String(describing: other))")
          }
        }
      }
    }
  }

  @Test(arguments: [put, get, .scan(ScanQuery())], [nil, Consistency.one])
  func theClientLearnsThatARestoreMadeDefaultAP(first: ClientOperation, level: Consistency?) {
    let cluster = FakeCluster()
    _ = cluster.run(Self.get)
    cluster.view.map.keyspaces[0].mode = .ap
    let options = CallOptions(consistency: level)
    _ = cluster.run(first, options)
    #expect(cluster.received.count(where: { $0.command != nil }) <= 1)
    cluster.advance(milliseconds: 1_000)
    guard case .stored = cluster.run(Self.put, options) else {
      Issue.record("\(cluster.completions)")
      return
    }
  }

  @Test func aKeyspaceIsCreatedWithItsSettings() {
    let cluster = FakeCluster()
    let settings = APSettings(conflict: .lastWriteWins, level: .one, isPeriodic: true)
    guard
      case .applied(.keyspace(let made), _) = cluster.run(
        .createKeyspace(name: "hits", mode: .ap, quorum: settings)),
      case .stored = cluster.run(Self.put, CallOptions(keyspace: "hits"))
    else {
      Issue.record("\(cluster.completions)")
      return
    }
    #expect(made.apSettings == settings)
    let impossible = APSettings(conflict: .siblings, isPeriodic: true)
    guard
      case .rejected(let failure) = cluster.run(
        .createKeyspace(name: "more", mode: .ap, quorum: impossible))
    else {
      Issue.record("\(cluster.completions)")
      return
    }
    #expect(failure.message.contains("requires the conflict policy 'lww'"))
  }
}

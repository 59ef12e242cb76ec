internal import JepsenCluster
internal import JepsenHistory
internal import KVBase

/// Defines the operations that clients perform and the checks that the resulting history must pass.
protocol Workload: Sendable {
  /// One of the workload's keys. A nemesis that targets the leader hits the leader of this key's
  /// group, or a random node if the system has no leaders.
  var hotKey: String { get }

  /// Writes the initial data before the load starts. These writes are recorded in the history too.
  func prepare(_ caller: Caller) async

  /// Runs one step of one client, consisting of one or a few operations.
  func step(_ caller: Caller) async

  /// Waits, after the cluster has healed, until the records no longer change by themselves.
  func awaitQuiescence(_ caller: Caller, _ stalls: StallMonitor) async -> [Verdict]

  /// Does the final reads after the cluster has healed, so that the checks can detect lost writes.
  func finish(_ caller: Caller, _ history: [HistoryOperation]) async

  /// The checks to run on the history.
  var checks: [Check] { get }

  /// The kinds of operation that the workload performs. A run is valid only if each kind has some
  /// successes.
  var kinds: [HistoryOperation.Kind] { get }

  /// Whether it runs transactions across partitions, whose locks must be gone after healing.
  var locksKeys: Bool { get }
}

extension Workload {
  var locksKeys: Bool { false }
  func prepare(_ caller: Caller) async {}
  func awaitQuiescence(_ caller: Caller, _ stalls: StallMonitor) async -> [Verdict] {
    locksKeys ? [await caller.checkLocks(stalls)] : []
  }
}

/// A check that can be run on a history.
enum Check: Hashable, Sendable {
  case linearizable(LinearizabilityChecker.Model)
  /// Checks scans key by key: whether a scan returned a key must be consistent with that key's
  /// writes and deletes.
  case scans
  /// Each workflow's changes took effect completely or not at all.
  case workflows
  /// The payment provider's ledger matches the outcomes of the checkouts.
  case charges
  /// Checks locks and their fencing tokens. A guarded record must reject a write whose token is
  /// lower than that of an earlier write. Other clients may break a lock once `lease` has passed
  /// since the lock was requested.
  case fencing(lease: Duration)
  /// Checks the locks of the client library, whose holders renew their leases.
  case leasedLocks
  /// Checks that transactions on lists are strictly serializable.
  case listAppend
  /// Checks the same for transactions on registers.
  case registerTransactions
  case audits(ofSagas: Bool)
  case watches
  case expiry
  case queue(redelivers: Bool)
  /// Checks transactions beside sagas against a watch. The balances must add up to `total`.
  case versionOrder(total: Int64)
  case noLostWrites
  /// Checks linearizability although it is not guaranteed. A violation does not fail the run.
  case ifLinearizable(LinearizabilityChecker.Model)
  /// Counts lost writes without failing the run, for modes that are allowed to lose writes.
  case overriddenWrites
  /// Counts lost set additions, for modes that are allowed to lose them. Losses fail the run only
  /// if a set ends up empty despite acknowledged additions.
  case lostAdditions
  /// Measures how stale the reads of sets were.
  case setStaleness(ignoresRaces: Bool)
  /// Checks counters or sets whose concurrent writes are merged. With `isQuorum`, each call sees
  /// the writes that were acknowledged before it started.
  case merges(MergeCheck.Model, [MergeCheck.Rule], isQuorum: Bool)
  case noResurrection
  case readYourWrites
  case monotonicReads
  case sessionOrder
  case staleness
  /// Applies another check to a subset of the keys.
  indirect case of(KeyPart, Check)
  /// Checks that no read returns a value that was overwritten more than this long before the read
  /// started.
  case maximumAge(Duration)
}

/// A named workload in `WorkloadCatalog`.
struct WorkloadEntry: Sendable {
  var name: String
  var text: String
  let make: @Sendable (_ keys: Int?) -> any Workload
  /// Creates the workload for an ap keyspace. `nil` if the workload or its checks rely on
  /// consensus.
  var makeForAP: (@Sendable (_ keys: Int?, KVKeyspace) -> any Workload)?
  /// The cp keyspace that the workload uses.
  var keyspace = KVKeyspace.defaultKeyspace
  /// Whether the workload calls kvstore's client library, so that other systems cannot run it.
  var usesLibrary = false

  /// The front ends whose test clients can express all calls of the workload.
  var frontEnds: [KVFrontEndProtocol] {
    if usesLibrary { return [] }
    if name == QueueWorkload.name { return [.redis] }
    // The others need versions, consistency levels, ordered scans or sagas, which Redis lacks.
    let fitsRedis = ["register", "list", "set", "shop", "counter", "bank", "ids"].contains(name)
    if fitsRedis { return [.http, .redis, .etcd] }
    return ["locks", "scan", "stale"].contains(name) ? [.http, .etcd] : [.http]
  }
}

enum WorkloadCatalog {
  static let all: [WorkloadEntry] = [
    WorkloadEntry(
      name: "register", text: "read, write and compare-and-set on hot and cold keys",
      make: { RegisterWorkload(keys: $0) },
      makeForAP: { RegisterWorkload(keys: $0, level: $1.level) }),
    WorkloadEntry(name: "list", text: "append to lists, and read them") {
      ListWorkload(keys: $0 ?? 3)
    },
    WorkloadEntry(
      name: "set", text: "add elements to sets, and read them",
      make: { SetWorkload(keys: $0 ?? 3) },
      makeForAP: { keys, keyspace -> any Workload in
        guard keyspace.conflict == .set else { return SetWorkload(keys: keys ?? 10, in: keyspace) }
        return MemberSetWorkload(keys: keys ?? 10, in: keyspace)
      }),
    WorkloadEntry(
      name: "shop", text: "registers, sets and counters, as used by `compare`",
      make: { ShopWorkload(keys: $0) }, makeForAP: { ShopWorkload(keys: $0, in: $1) }),
    WorkloadEntry(
      name: "counter", text: "increment counters and read them",
      make: { CounterWorkload(keys: $0 ?? 4) },
      makeForAP: {
        DigitCounterWorkload(keys: $0 ?? 10, in: $1, deletes: $1.conflict == .counter)
      }),
    WorkloadEntry(name: "bank", text: "transfer money between accounts and read the balances") {
      BankWorkload(banks: $0 ?? 4)
    },
    WorkloadEntry(name: "transfers", text: "sagas that transfer money across partitions") {
      TransferWorkload(accounts: $0 ?? 16)
    },
    WorkloadEntry(name: "journals", text: "sagas that append to journals beside other clients") {
      _ in JournalWorkload()
    },
    WorkloadEntry(name: "orders", text: "sagas that reserve stock, create an order and pay") {
      OrderWorkload(items: $0 ?? 6)
    },
    WorkloadEntry(name: "ids", text: "generate unique IDs from counters") {
      IDWorkload(keys: $0 ?? 2)
    },
    WorkloadEntry(name: "locks", text: "write records guarded by locks with fencing tokens") {
      LockWorkload(keys: $0 ?? 4)
    },
    WorkloadEntry(name: "scan", text: "scan a prefix while keys are created and deleted") {
      ScanWorkload(keys: $0 ?? 3)
    },
    WorkloadEntry(
      name: "session", text: "session reads: check read-your-writes and monotonic reads",
      make: { SessionWorkload(keys: $0 ?? 8) },
      makeForAP: { SessionWorkload(keys: $0 ?? 8, level: $1.level) }),
    WorkloadEntry(
      name: "stale", text: "measure how far stale reads lag behind writes",
      make: { StaleWorkload(keys: $0 ?? 8) },
      makeForAP: { StaleWorkload(keys: $0 ?? 8, level: $1.level) }),
    WorkloadEntry(name: "max-age", text: "reads that may be at most one second stale") {
      MaximumAgeWorkload(keys: $0 ?? 8)
    },
    WorkloadEntry(
      name: "transactions", text: "transactions that read and append to several lists",
      make: { TransactionWorkload(keys: $0 ?? 6) }, keyspace: .pinned, usesLibrary: true),
    WorkloadEntry(
      name: "txn-sagas", text: "transactions and sagas that transfer money between accounts",
      make: { TransactionSagaWorkload(accounts: $0 ?? 6) }, keyspace: .pinned, usesLibrary: true),
    WorkloadEntry(
      name: "cross-list", text: "transactions and plain calls on lists across partitions",
      make: { TransactionWorkload(keys: $0 ?? 10, spansPartitions: true) }, usesLibrary: true),
    WorkloadEntry(
      name: "cross-register", text: "transactions and plain calls on registers across partitions",
      make: { CrossRegisterWorkload(keys: $0 ?? 10) }, usesLibrary: true),
    WorkloadEntry(
      name: "cross-bank", text: "atomic transfers and audits across partitions",
      make: { CrossBankWorkload(accounts: $0 ?? 6) }, usesLibrary: true),
    WorkloadEntry(
      name: "two-banks", text: "audit one bank that uses transactions and one that uses sagas",
      make: { CrossBankWorkload(accounts: $0 ?? 6, comparesSagas: true) }, usesLibrary: true),
    WorkloadEntry(
      name: "checkout", text: "sagas with payment tasks, whose workers are killed and paused",
      make: { CheckoutWorkload(items: $0 ?? 16) }, usesLibrary: true),
    WorkloadEntry(
      name: "watch", text: "watch a prefix while its keys are written and deleted",
      make: { WatchWorkload(tags: $0 ?? 24) }, usesLibrary: true),
    WorkloadEntry(
      name: "expiry", text: "read and renew keys and leases that have a time to live",
      make: { ExpiryWorkload(keys: $0 ?? 20) }, usesLibrary: true),
    WorkloadEntry(
      name: "fencing", text: "fenced writes by lock holders that sometimes pause",
      make: { FencingWorkload(locks: $0 ?? 4) }, usesLibrary: true),
    WorkloadEntry(name: QueueWorkload.name, text: "push and pop jobs; implies --via redis") {
      QueueWorkload(keys: $0)
    },
  ]

  static func named(_ name: String) -> WorkloadEntry? { all.first { $0.name == name } }

  /// Creates the workload named in `arguments`, in the variant for the keyspace's mode. The name
  /// must already have been validated.
  static func make(for arguments: RunArguments) -> any Workload {
    guard let entry = named(arguments.workload) else {
      preconditionFailure("unknown workload \(arguments.workload)")
    }
    if arguments.redelivers { return QueueWorkload(keys: arguments.keys, redelivers: true) }
    let forAP = arguments.mode == .ap ? entry.makeForAP : nil
    return forAP?(arguments.keys, arguments.keyspace) ?? entry.make(arguments.keys)
  }
}

internal import JepsenCluster
internal import JepsenHistory
internal import JepsenSupport
internal import KVBase
internal import KVClient

/// Transactions on up to four registers in any partitions, mixed with plain calls on the same keys.
struct CrossRegisterWorkload: Workload {
  private let registers: RotatingKeys

  init(keys: Int) { registers = RotatingKeys("register", keys: keys, usesPerKey: 60) }

  var hotKey: String { "register-0" }
  var checks: [Check] { [.registerTransactions] }
  var kinds: [HistoryOperation.Kind] { [.txn, .read, .write] }
  var locksKeys: Bool { true }

  func step(_ caller: Caller) async {
    switch caller.random.below(6) {
    case 0: await caller.writeUnique(registers.use(&caller.random))
    case 1, 2: await caller.getOrScan(registers.pick(&caller.random)) { $0.map { .text($0) } }
    default:
      await caller.transact(
        (0...1 + caller.random.below(3)).flatMap { _ -> [RegisterStep] in
          let read = RegisterStep(isWrite: false, key: registers.use(&caller.random), value: nil)
          let write = RegisterStep(isWrite: true, key: read.key, value: .text(caller.uniqueText()))
          // A read before the write reveals the order of the versions, and so a lost update.
          return [[read], [write], [read, write]][Int(caller.random.below(3))]
        })
    }
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    for key in registers.all { await caller.retryRead { await caller.read(key) } }
  }
}

/// Transactions that transfer money between accounts in any partitions, and audits that read all
/// accounts with one transaction, one plain multi-get or one plain scan.
struct CrossBankWorkload: Workload {
  static let prefix = "balance-"
  /// An audit has one operation per account, and a transaction has at most 128.
  static let accountCounts = 2...128

  private let accounts: Int
  /// A second bank for comparison, which gets half of the load.
  private let sagas: TransferWorkload?

  init(accounts: Int, comparesSagas: Bool = false) {
    self.accounts = accounts
    sagas = comparesSagas ? TransferWorkload(accounts: accounts) : nil
  }

  var hotKey: String { Self.prefix + "0" }
  var checks: [Check] {
    [.of(.transactionBank, .audits(ofSagas: false))]
      + (sagas == nil ? [] : [.of(.sagaBank, .audits(ofSagas: true)), .of(.sagaBank, .workflows)])
  }
  var kinds: [HistoryOperation.Kind] { [.txn, .transfer, .read] }
  var locksKeys: Bool { true }

  func prepare(_ caller: Caller) async {
    for key in keys(Self.prefix) { await caller.open(key, with: 100) }
    await sagas?.prepare(caller)
  }

  func step(_ caller: Caller) async {
    let sagas = caller.random.chance(1, in: 2) ? self.sagas : nil
    let keys = keys(sagas == nil ? Self.prefix : "account-").shuffled(using: &caller.random)
    if caller.random.chance(1, in: 4) {
      await audit(keys, caller)
    } else if let sagas {
      await sagas.step(caller)
    } else if caller.random.chance(1, in: 4) {
      await audit(by: caller.random.chance(1, in: 2) ? .multiGet : .scan, caller)
    } else if caller.random.chance(2, in: 3) {
      await transfer(from: keys[0], to: keys[1], caller)
    } else if let text = await caller.getOrScan(keys[0], { $0.map { .text($0) } }).value {
      // This put changes the total only if a transfer comes between its condition and its write.
      let put = caller.begin(.cas, keys[0], value: .text(text), expected: .text(text))
      caller.end(put, await caller.perform(.compareAndSet(key: put.key, expected: text, new: text)))
    }
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    await caller.retryRead { await audit(keys(Self.prefix), caller) }
    for method in PlainAudit.allCases { await caller.retryRead { await audit(by: method, caller) } }
    guard let sagas else { return }
    await sagas.finish(caller, history)
    await caller.retryRead { await audit(keys("account-"), caller) }
  }

  private func keys(_ prefix: String) -> [String] { (0..<accounts).map { "\(prefix)\($0)" } }

  @discardableResult
  private func audit(_ keys: [String], _ caller: Caller) async -> CallResult {
    await caller.transact(keys.sorted().map { RegisterStep(isWrite: false, key: $0, value: nil) })
  }

  @discardableResult
  private func audit(by method: PlainAudit, _ caller: Caller) async -> CallResult {
    let keys: [String] = keys(Self.prefix).sorted()
    func steps(_ balances: [String: String]) -> HistoryValue {
      RegisterStep.transaction(
        keys.map { RegisterStep(isWrite: false, key: $0, value: balances[$0].map { .text($0) }) })
    }
    var operation: HistoryOperation = caller.begin(.txn, "", value: steps([:]))
    operation.result = .text(method.rawValue)
    let pageSize: Int = 1 + Int(caller.random.below(UInt64(accounts / 2)))
    let answer: CallResult = await caller.call { client, options in
      var balances: [String: String] = [:]
      switch method {
      case .multiGet:
        for (key, value) in zip(keys, try await client.multiGet(keys, options: options)) {
          balances[key] = value?.text
        }
      case .scan:
        let scan: Scan = client.scan(.prefix(Self.prefix), pageSize: pageSize, options: options)
        for try await entry in scan {
          balances[String(decoding: entry.key, as: UTF8.self)] = entry.value.text
        }
      }
      operation.value = steps(balances)
      return CallResult(.done)
    }
    caller.end(operation, answer)
    return answer
  }

  private func transfer(from: String, to: String, _ caller: Caller) async {
    let amount = Int64(caller.random.below(40)) + 1
    var operation = caller.begin(
      .transfer, from, value: .map([.init(from, .integer(-amount)), .init(to, .integer(amount))]))
    let answer = await caller.call { client, options in
      let response = try await client.transaction(
        if: [.number(from, .greaterOrEqual, amount)],
        then: [.add(from, -amount), .add(to, amount)], options: options)
      operation.result = response.succeeded ? "completed" : "declined"
      return CallResult(.done)
    }
    caller.end(operation, answer)
  }
}

extension Caller {
  /// Reads a key with a get, or sometimes with a scan, which is linearizable for each single key.
  @discardableResult
  func getOrScan(_ key: String, _ decode: (String?) -> HistoryValue?) async -> CallResult {
    guard random.chance(1, in: 5) else { return await read(key, .linearizable, decode) }
    var operation = begin(.read, key)
    var answer = await perform(.scan(prefix: key))
    answer.value = answer.entries.first { $0.key == key }?.value
    if answer.outcome == .done { operation.value = decode(answer.value) }
    end(operation, answer)
    return answer
  }

  /// Checks that no prepared transaction remains. A transaction locks the keys of both branches, so
  /// this one conflicts with every lock of the keyspace, although it changes nothing.
  func checkLocks(_ stalls: StallMonitor) async -> Verdict {
    await ClusterWait(HarnessLimits.convergence, stalls).verdict { await lockEveryKey() }
  }

  private func lockEveryKey() async -> Verdict {
    let answer = await call { client, options in
      _ = try await client.transaction(
        if: [.present("never-written")], then: [.deleteRange(.all)],
        options: Options(keyspace: options.keyspace, timeout: .seconds(10)))
      return CallResult(.done)
    }
    return Verdict(
      "no lock remains", answer.failure == nil ? .passed : .violated, method: "locking every key",
      text: "after healing, a transaction that conflicts with every key "
        + (answer.failure.map { "failed: \($0)" } ?? "completed."))
  }

  @discardableResult
  fileprivate func transact(_ steps: [RegisterStep]) async -> CallResult {
    var operation = begin(.txn, "", value: RegisterStep.transaction(steps))
    let answer = await call { client, options in
      let response = try await client.transaction(
        then: steps.map { $0.isWrite ? .put($0.key, $0.value?.text ?? "") : .get($0.key) },
        options: options)
      var done = steps
      for (at, result) in (response.results ?? []).enumerated() where !steps[at].isWrite {
        done[at].value = result.value?.text.map { .text($0) }
      }
      // A retry may commit without results. Its reads are then left out.
      operation.value = RegisterStep.transaction(
        done.filter { $0.isWrite || response.results != nil })
      return CallResult(.done)
    }
    end(operation, answer)
    return answer
  }
}

internal import JepsenCluster
internal import JepsenHistory
internal import KVBase
internal import KVClient

/// Transactions that read and append to up to four lists. Every element is unique.
struct TransactionWorkload: Workload {
  private let lists: RotatingKeys
  let locksKeys: Bool

  /// Across partitions, half of the steps are plain calls, which must wait for the locks.
  init(keys: Int, spansPartitions: Bool = false) {
    lists = RotatingKeys("list", keys: keys, usesPerKey: 60)
    locksKeys = spansPartitions
  }

  var hotKey: String { "list-0" }
  var checks: [Check] { [.listAppend] }
  var kinds: [HistoryOperation.Kind] { locksKeys ? [.txn, .read, .append] : [.txn] }

  func step(_ caller: Caller) async {
    if locksKeys, caller.random.chance(1, in: 2) { return await runPlainCall(caller) }
    // A read-only transaction in one partition bypasses the log.
    let isReadOnly = caller.random.chance(1, in: 4)
    let steps = (0...caller.random.below(4)).map { _ -> MicroOperation in
      isReadOnly || caller.random.chance(1, in: 2)
        ? .read(key: lists.pick(&caller.random), elements: nil)
        : .append(key: lists.use(&caller.random), element: .text(caller.uniqueText()))
    }
    await run(steps, caller)
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    for list in lists.all {
      await caller.retryRead { await caller.read(list) { .list(Self.elements($0)) } }
    }
  }

  private func runPlainCall(_ caller: Caller) async {
    guard caller.random.chance(1, in: 3) else {
      await caller.getOrScan(lists.pick(&caller.random)) { .list(Self.elements($0)) }
      return
    }
    let element = caller.uniqueText()
    let operation = caller.begin(.append, lists.use(&caller.random), value: .text(element))
    let answer = await caller.call { client, options in
      _ = try await client.append(operation.key, element + " ", options: options)
      return CallResult(.done)
    }
    caller.end(operation, answer)
  }

  private func run(_ planned: [MicroOperation], _ caller: Caller) async {
    let start = caller.now
    var steps = planned
    let operations = planned.map { step -> KVTransaction.Operation in
      switch step {
      case .read(let key, _): .get(key)
      case .append(let key, let element): .append(key, "\(element.text ?? "") ")
      }
    }
    let answer = await caller.call { client, options in
      let response = try await client.transaction(then: operations, options: options)
      steps = planned.enumerated().compactMap { position, step in
        guard case .read(let key, _) = step else { return step }
        // A retry may commit without results. Its reads are then left out.
        return response.results.map {
          .read(key: key, elements: Self.elements($0[position].value?.text))
        }
      }
      return CallResult(version: response.version)
    }
    caller.end(
      HistoryOperation(
        process: caller.process, transaction: steps, startNanoseconds: start, endNanoseconds: nil,
        outcome: .unknown), answer)
  }

  private static func elements(_ text: String?) -> [HistoryValue] {
    (text ?? "").split(separator: " ").map { .text(String($0)) }
  }
}

/// Transactions and sagas that move money between the same accounts, in one partition. A saga also
/// creates an order under a lock, which transactions read. A watcher records every write.
struct TransactionSagaWorkload: Workload {
  private static let opening: Int64 = 1000
  private static let prefix = "bank/"

  private let accounts: [String]
  private let sagas = WorkflowClients()
  private let watchers = Watchers(prefix: prefix)
  private let latestOrder = Locked(prefix + "order")

  init(accounts: Int) { self.accounts = (0..<max(accounts, 3)).map { "\(Self.prefix)\($0)" } }

  var hotKey: String { accounts[0] }
  var checks: [Check] { [.versionOrder(total: Self.opening * Int64(accounts.count))] }
  var kinds: [HistoryOperation.Kind] { [.transfer] }

  func prepare(_ caller: Caller) async {
    await watchers.start([.plain], caller)
    for account in accounts { await caller.open(account, with: Self.opening) }
  }

  func step(_ caller: Caller) async {
    let keys = Array(accounts.shuffled(using: &caller.random).prefix(3))
    let amount = Int64(caller.random.below(9)) + 1
    switch caller.random.below(4) {
    case 0:
      let order = "\(Self.prefix)order-\(caller.uniqueText())"
      latestOrder.withLock { $0 = order }
      // The third step sometimes overdraws its account, so that the first two are compensated.
      let second = caller.random.chance(1, in: 3) ? 1_000_000_000 : amount
      await sagas.run(
        caller,
        [
          Workflow.Step(keys[0], .add(-amount)), Workflow.Step(order, .create("placed")),
          Workflow.Step(keys[1], .add(-second)), Workflow.Step(keys[2], .add(amount + second)),
        ])
    case 1: await transact(caller, reading: keys + [latestOrder.withLock { $0 }])
    default: await transact(caller, reading: keys, adding: [(keys[0], -amount), (keys[1], amount)])
    }
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    await sagas.finish(caller)
    await caller.retryRead { await transact(caller, reading: accounts) }
    await watchers.finish(afterWriting: [Self.prefix + "end"], caller)
  }

  @discardableResult
  private func transact(
    _ caller: Caller, reading keys: [String], adding amounts: [(String, Int64)] = []
  ) async -> CallResult {
    var operation = caller.begin(
      .transfer, VersionOrderCheck.key, value: .map(amounts.map { .init($0, .integer($1)) }))
    let answer = await caller.call { client, options in
      let response = try await client.transaction(
        then: keys.map { .get($0) } + amounts.map { .add($0, $1) }, options: options)
      operation.result = .map(
        zip(keys, response.results ?? []).map { .init($0, .text($1.value?.text ?? "")) })
      return CallResult(version: response.version)
    }
    caller.end(operation, answer)
    return answer
  }
}

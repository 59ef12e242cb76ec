internal import JepsenCluster
internal import JepsenHistory
internal import KVBase

/// Starts workflows (multi-record changes that kvstore runs as sagas). Tracks those with an unknown
/// outcome, so that their results can be determined at the end of the run.
struct WorkflowClients: Sendable {
  private struct State: Sendable {
    var last = 0
    /// Recently finished workflows, which are occasionally submitted again.
    var finished: [Workflow] = []
    /// Workflows whose outcome is unknown.
    var open: [Workflow] = []
  }

  private static let remembered = 64
  private let state = Locked(State())

  /// Runs a new workflow. Occasionally resubmits a finished workflow instead, to check that a
  /// duplicate has no effect.
  func run(_ caller: Caller, _ steps: [Workflow.Step]) async {
    let isRepeated = caller.random.chance(1, in: 20)
    let drawn = caller.random.next()
    let workflow = state.withLock { state in
      if isRepeated, !state.finished.isEmpty {
        return state.finished[Int(drawn % UInt64(state.finished.count))]
      }
      state.last += 1
      return Workflow(id: "workflow-\(state.last)", steps: steps)
    }
    let outcome = await run(workflow, caller)
    state.withLock { state in
      switch outcome {
      case .done:
        if state.finished.count >= Self.remembered { state.finished.removeFirst() }
        state.finished.append(workflow)
      case .unknown: state.open.append(workflow)
      case .mismatch, .refused, .unsupported: break
      }
    }
  }

  /// Resubmits each workflow with an unknown outcome in order to learn its result.
  func finish(_ caller: Caller) async {
    for workflow in state.withLock({ $0.open }) {
      for _ in 0..<5 {
        if await run(workflow, caller) == .done { break }
      }
    }
  }

  private func run(_ workflow: Workflow, _ caller: Caller) async -> CallResult.Outcome {
    let changes = workflow.steps.map { HistoryValue.Field($0.key, $0.change.historyValue) }
    var operation = caller.begin(.transfer, workflow.id, value: .map(changes))
    let answer = await caller.perform(.run(workflow))
    operation.result = answer.value.map { .text($0) }
    caller.end(operation, answer)
    return answer.outcome
  }
}

/// Transfers between accounts. Each account is a separate record and may be in any partition.
struct TransferWorkload: Workload {
  private static let opening: Int64 = 100

  private let accounts: Int
  private let clients = WorkflowClients()

  init(accounts: Int) { self.accounts = accounts }

  var hotKey: String { "account-0" }
  var checks: [Check] { [.workflows] }
  var kinds: [HistoryOperation.Kind] { [.read, .transfer] }

  func prepare(_ caller: Caller) async {
    for account in 0..<accounts { await caller.open("account-\(account)", with: Self.opening) }
  }

  func step(_ caller: Caller) async {
    let from = Int(caller.random.below(UInt64(accounts)))
    guard caller.random.chance(2, in: 3) else {
      await caller.readCounter("account-\(from)")
      return
    }
    let to = (from + 1 + Int(caller.random.below(UInt64(accounts - 1)))) % accounts
    let amount = Int64(caller.random.below(40)) + 1
    await clients.run(
      caller,
      [
        Workflow.Step("account-\(from)", .add(0 - amount)),
        Workflow.Step("account-\(to)", .add(amount)),
      ])
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    await clients.finish(caller)
    for account in 0..<accounts {
      await caller.retryRead { await caller.readCounter("account-\(account)") }
    }
  }
}

/// A workload of shop orders, each run as a saga. An order takes an item from the stock, creates an
/// order record that is not yet visible, and charges an account. If there is not enough stock or
/// money, the order must leave no trace.
struct OrderWorkload: Workload {
  private let items: Int
  private let clients = WorkflowClients()

  init(items: Int) { self.items = items }

  var hotKey: String { "stock-0" }
  var checks: [Check] { [.workflows] }
  var kinds: [HistoryOperation.Kind] { [.read, .transfer] }

  func prepare(_ caller: Caller) async {
    for item in 0..<items {
      await caller.open("stock-\(item)", with: 20)
      await caller.open("purse-\(item)", with: 500)
    }
  }

  func step(_ caller: Caller) async {
    let item = caller.random.below(UInt64(items))
    let purse = caller.random.below(UInt64(items))
    switch caller.random.below(20) {
    case 0..<5: await caller.readCounter("stock-\(item)")
    case 5..<8:
      // Read one of this client's recent orders, which may not exist.
      await caller.read(orderKey(caller, back: caller.random.below(4)))
    case 8..<9: await clients.run(caller, [Workflow.Step("stock-\(item)", .add(8))])
    case 9..<10: await clients.run(caller, [Workflow.Step("purse-\(purse)", .add(80))])
    default:
      let text = caller.uniqueText()
      await clients.run(
        caller,
        [
          Workflow.Step("stock-\(item)", .add(-1)),
          Workflow.Step("order-\(text)", .create(text)),
          Workflow.Step("purse-\(purse)", .add(-9)),
        ])
    }
  }

  private func orderKey(_ caller: Caller, back: UInt64) -> String {
    "order-\(caller.textBefore(back))"
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    await clients.finish(caller)
    for item in 0..<items {
      await caller.retryRead { await caller.readCounter("stock-\(item)") }
      await caller.retryRead { await caller.readCounter("purse-\(item)") }
    }
    // If there are many orders, read only the most recent ones.
    let orders = history.compactMap(\.createdKey)
    for key in orders.suffix(5000) { await caller.retryRead { await caller.read(key) } }
  }
}

/// Sagas whose first step appends to a journal that other clients append to as well, so that its
/// compensation often cannot remove the line.
///
/// The second step appends to a journal that a few consecutive sagas share, on which they conflict
/// and restart. The last step of every third saga is refused. No key is used for long, so a slow
/// machine does not build up a queue of conflicting sagas.
struct JournalWorkload: Workload {
  private static let sagasPerGroup = 3
  /// Maximum number of sagas, counted from the last one, whose journals get a final read.
  private static let finalReads = 4000

  private let clients = WorkflowClients()
  private let last = Locked(0)

  var hotKey: String { "tally" }
  var checks: [Check] { [.workflows] }
  var kinds: [HistoryOperation.Kind] { [.read, .append, .transfer] }

  func prepare(_ caller: Caller) async { await caller.open(hotKey, with: 0) }

  func step(_ caller: Caller) async {
    let newest = "journal-\(last.withLock { $0 })"
    switch caller.random.below(4) {
    case 0: await runSaga(caller)
    case 1: await caller.readJournal(newest)
    default:
      let line = caller.uniqueText()
      let operation = caller.begin(.append, newest, value: .text(line))
      caller.end(operation, await caller.readAndReplace(newest) { ($0.last ?? "") + line + ";" })
    }
  }

  private func runSaga(_ caller: Caller) async {
    let number = last.withLock { last in
      last += 1
      return last
    }
    let line = Workflow.Change.append(caller.uniqueText() + ";")
    await clients.run(
      caller,
      [
        Workflow.Step("journal-\(number)", line),
        Workflow.Step("group-\(number / Self.sagasPerGroup)", line),
        Workflow.Step(hotKey, .add(1)),
        Workflow.Step("empty", .add(caller.random.chance(1, in: 3) ? -1 : 0)),
      ])
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    await clients.finish(caller)
    for key in [hotKey, "empty"] { await caller.retryRead { await caller.readCounter(key) } }
    for number in (0...last.withLock { $0 }).suffix(Self.finalReads) {
      await caller.retryRead { await caller.readJournal("journal-\(number)") }
      guard number % Self.sagasPerGroup == 0 else { continue }
      await caller.retryRead { await caller.readJournal("group-\(number / Self.sagasPerGroup)") }
    }
  }
}

extension HistoryOperation {
  /// For a workflow operation, the key of the record that it creates.
  fileprivate var createdKey: String? {
    guard kind == .transfer, case .map(let changes)? = value else { return nil }
    return changes.first { $0.value.text != nil }?.name
  }
}

extension Workflow.Change {
  fileprivate var historyValue: HistoryValue {
    switch self {
    case .add(let delta): .integer(delta)
    case .create(let text): .text(text)
    case .append(let text): .lines(of: text)
    }
  }
}

extension HistoryValue {
  fileprivate static func lines(of journal: String) -> HistoryValue {
    .list(journal.split(separator: ";").map { .text(String($0)) })
  }
}

extension Caller {
  func open(_ key: String, with balance: Int64) async {
    let operation = begin(.write, key, value: .integer(balance))
    end(operation, await perform(.write(key: key, value: "\(balance)")))
  }

  @discardableResult
  fileprivate func readJournal(_ key: String) async -> CallResult {
    await read(key, .linearizable) { .lines(of: $0 ?? "") }
  }

  @discardableResult
  func readCounter(_ key: String) async -> CallResult {
    await read(key, .linearizable) { text in
      text.map { text in Int64(text).map { .integer($0) } ?? .text(text) }
    }
  }
}

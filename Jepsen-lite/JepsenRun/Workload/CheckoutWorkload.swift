internal import JepsenCluster
internal import JepsenHistory
internal import KVBase
internal import KVClient

/// The behavior of the customer, the approver and the workers in a checkout, and its ID's suffix.
enum CheckoutPlot: String, CaseIterable {
  case plain, approved, declined, rejected, soldOut
  /// The approval never comes, so its step times out.
  case unapproved
  /// The client aborts while the worker is slow and renews its claim.
  case aborted
  case killedBeforeCall, killedAfterCall
  /// The first worker resumes after a second one has charged the card.
  case pausedPastClaim
  /// The first worker resumes after a second one was declined, and the charge was compensated.
  case pausedPastDecline
  /// The charge times out, and the first worker calls the provider after the compensation.
  case pausedBeforeCall
  /// The charge times out, and the first worker reports its success during the compensation.
  case pausedAfterCall
  /// The charge takes effect but times out, and the first worker of its refund is killed.
  case refundKilled

  static let quick: [Self] = [.plain, .plain, .plain, .approved, .declined, .rejected, .soldOut]
  static let slow: [Self] = allCases.filter { !quick.contains($0) }

  init?(ofID id: String) { self.init(rawValue: String(id.split(separator: "-").last ?? "")) }

  var needsApproval: Bool { [.approved, .rejected, .unapproved].contains(self) }
  var chargeTimesOut: Bool { [.pausedBeforeCall, .pausedAfterCall, .refundKilled].contains(self) }
  var canComplete: Bool { ![.declined, .rejected, .soldOut, .unapproved].contains(self) }
}

/// Checkouts, each a saga that reserves stock, may wait for an approval, has a worker charge a
/// card, and writes the receipt to an outbox.
///
/// Clients do not wait for a checkout. Its start is a `push` in the history. The client that later
/// finds it ended records a `transfer`, so that `WorkflowCheck` covers the stock and the outbox.
final class CheckoutWorkload: Workload {
  private static let stock: Int64 = 1_000_000_000
  /// With this many open checkouts, clients only read.
  private static let maximumOpen = 64
  /// Slow plots are paced by time, because most of them cost a worker.
  private static let slowIntervalNanoseconds: UInt64 = 300_000_000
  /// The timeout of a step that is meant to time out. The others outlast the run, so that no
  /// timeout hides a lost task or signal.
  private static let shortTimeout = Duration.seconds(2)
  private static let longTimeout = Duration.seconds(7 * 86_400)
  /// The time that the open checkouts get to end after the cluster has healed.
  private static let endTime = Duration.seconds(30)
  /// Maximum number of checkouts, counted from the last one, whose outbox gets a final read.
  private static let finalReads = 5000

  private struct Checkout {
    let id: String
    let plot: CheckoutPlot
    let item: String
    var isStarted = false
    /// Whether the cluster has accepted the signal or the abort, if the plot has one.
    var isSteered = false
    var lastSeen = "it was never read"

    var outbox: String { "outbox-\(id)" }
    var quantity: Int64 { plot == .soldOut ? 2 * CheckoutWorkload.stock : 1 }
    var changes: HistoryValue {
      .map([
        .init(outbox, .text(PaymentProvider.receipt(of: id))), .init(item, .integer(-quantity)),
      ])
    }
  }

  private struct State {
    var outboxes: [String] = []
    var open: [Checkout] = []
    var slowPlots = 0
    var nextSlowPlot: UInt64 = 0
  }

  private let items: [String]
  private let state = Locked(State())
  private let workers = CheckoutWorkers()

  init(items: Int) { self.items = (0..<items).map { "stock-\($0)" } }

  /// A run that does not recover has no final steps.
  deinit { workers.cancel() }

  var hotKey: String { items[0] }
  var checks: [Check] { [.workflows, .charges] }
  var kinds: [HistoryOperation.Kind] { [.read, .push, .transfer] }

  func prepare(_ caller: Caller) async {
    for item in items { await caller.open(item, with: Self.stock) }
    if let library = caller.library { workers.start(library) }
  }

  func step(_ caller: Caller) async {
    await visitNext(caller)
    let item = items[Int(caller.random.below(UInt64(items.count)))]
    guard caller.random.chance(1, in: 3), var checkout = makeCheckout(of: item, caller) else {
      await caller.readCounter(item)
      return
    }
    let operation = caller.begin(.push, "checkouts", value: .text(checkout.id))
    let answer = await start(checkout, caller)
    caller.end(operation, answer)
    if case .refused = answer.outcome { return }
    checkout.isStarted = answer.outcome == .done
    // This signal or abort races with the first step.
    if checkout.isStarted, caller.random.chance(1, in: 3) {
      checkout.isSteered = await steer(checkout, caller)
    }
    state.withLock { [checkout] in $0.open.append(checkout) }
  }

  func awaitQuiescence(_ caller: Caller, _ stalls: StallMonitor) async -> [Verdict] {
    let ends = await ClusterWait(Self.endTime, stalls).verdict {
      for _ in 0..<state.withLock({ $0.open.count }) { await visitNext(caller) }
      let open = state.withLock { $0.open }
      return Verdict(
        "every checkout ends", open.isEmpty ? .passed : .violated, method: "querying the sagas",
        text: "\(open.count) checkouts were still open after healing"
          + (open.first.map { ", such as \($0.id): \($0.lastSeen)." } ?? "."))
    }
    for checkout in state.withLock({ $0.open }) {
      let operation = caller.begin(.transfer, checkout.id, value: checkout.changes)
      caller.end(operation, CallResult(.unknown(checkout.lastSeen)))
    }
    guard let problem = await workers.stop() else { return [ends] }
    let text = "a worker stopped by itself: \(problem)"
    return [ends, Verdict("workers outlast faults", .violated, method: "monitoring", text: text)]
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    let ledger = caller.begin(.scan, ChargeCheck.ledgerKey, value: workers.provider.historyValue)
    caller.end(ledger, CallResult(.done))
    for item in items { await caller.retryRead { await caller.readCounter(item) } }
    for key in state.withLock({ $0.outboxes }).suffix(Self.finalReads) {
      await caller.retryRead { await caller.read(key) }
    }
  }

  private func makeCheckout(of item: String, _ caller: Caller) -> Checkout? {
    let now = caller.now
    let quick = CheckoutPlot.quick[Int(caller.random.below(UInt64(CheckoutPlot.quick.count)))]
    return state.withLock { state in
      guard state.open.count < Self.maximumOpen else { return nil }
      var plot = quick
      if now >= state.nextSlowPlot {
        plot = CheckoutPlot.slow[state.slowPlots % CheckoutPlot.slow.count]
        state.slowPlots += 1
        state.nextSlowPlot = now + Self.slowIntervalNanoseconds
      }
      let checkout = Checkout(
        id: "checkout-\(state.outboxes.count)-\(plot)", plot: plot, item: item)
      state.outboxes.append(checkout.outbox)
      return checkout
    }
  }

  private func start(_ checkout: Checkout, _ caller: Caller) async -> CallResult {
    let plot = checkout.plot
    var saga = SagaBuilder("checkout")
    saga.add(checkout.item, -checkout.quantity, within: 0...Int64.max)
    if plot.needsApproval {
      saga.signal("approve", timeout: plot == .unapproved ? Self.shortTimeout : Self.longTimeout)
    }
    let timeout = plot.chargeTimesOut ? Self.shortTimeout : Self.longTimeout
    let charge = saga.task(
      CheckoutWorkers.charges, input: SagaText(plot.rawValue), results: ["receipt"],
      undoQueue: CheckoutWorkers.refunds,
      as: SagaStepOptions(name: "charge", pivot: true, timeout: timeout))
    saga.put(checkout.outbox, "\(charge["receipt"])")
    return await caller.call { client, options in
      try await client.startSaga(saga, id: checkout.id, options: options)
      return CallResult(.done)
    }
  }

  /// Sends the plot's signal or abort, and returns whether it was accepted.
  private func steer(_ checkout: Checkout, _ caller: Caller) async -> Bool {
    let id = checkout.id
    let answer = await caller.call { client, options in
      switch checkout.plot {
      case .approved: try await client.signalSaga(id, step: "approve", options: options)
      case .rejected:
        try await client.signalSaga(id, step: "approve", failing: "fraud", options: options)
      case .aborted: try await client.abortSaga(id, options: options)
      default: break
      }
      return CallResult(.done)
    }
    return answer.outcome == .done
  }

  /// Repeats the unconfirmed requests of the checkout that has waited longest for a visit, and
  /// records its outcome if it has ended.
  private func visitNext(_ caller: Caller) async {
    let next: Checkout? = state.withLock { $0.open.isEmpty ? nil : $0.open.removeFirst() }
    guard var checkout = next else { return }
    if !checkout.isStarted { checkout.isStarted = await start(checkout, caller).outcome == .done }
    if checkout.isStarted {
      if !checkout.isSteered { checkout.isSteered = await steer(checkout, caller) }
      var operation = caller.begin(.transfer, checkout.id, value: checkout.changes)
      let answer = await caller.call { client, options in
        let saga = try await client.saga(checkout.id, options: options)
        operation.result = saga?.workflowEnd.map { .text($0.rawValue) }
        checkout.lastSeen = saga.map(Self.describe) ?? "its saga does not exist"
        return CallResult(.done)
      }
      if operation.result != nil { return caller.end(operation, answer) }
      checkout.lastSeen = answer.failure ?? checkout.lastSeen
    }
    state.withLock { [checkout] in $0.open.append(checkout) }
  }

  private static func describe(_ saga: Saga) -> String {
    "it is \(saga.state)"
      + (saga.waiting.map { ", and waits at step '\($0.step)' after \($0.claims) claims" } ?? "")
  }
}

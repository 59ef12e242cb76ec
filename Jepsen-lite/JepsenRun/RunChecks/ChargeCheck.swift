internal import JepsenCluster
internal import JepsenHistory

/// Compares the ledger of `PaymentProvider` with the outcomes of the checkouts. A completed
/// checkout has one charge and no refund. A compensated or refused one has no net charge.
enum ChargeCheck {
  static let name = "charges match the checkouts"
  /// The key of the `scan` that holds the ledger.
  static let ledgerKey = "ledger"

  private typealias Entry = PaymentProvider.Entry

  static func verdict(_ history: [HistoryOperation]) -> Verdict {
    guard let scan = history.last(where: { $0.kind == .scan && $0.key == ledgerKey }),
      case .map(let fields)? = scan.value
    else { return Verdict(name, .unknown, method: "counting", text: "the ledger was not read.") }
    var ledger: [String: [Entry]] = [:]
    for field in fields {
      guard case .list(let entries) = field.value else { continue }
      ledger[field.name] = entries.compactMap { Entry(rawValue: $0.text ?? "") }
    }
    return Verdict(name, method: "counting") { () throws(Violation) in
      var ends: [WorkflowEnd] = []
      for operation in history {
        if operation.kind == .push, !operation.mayHaveApplied, let id = operation.value?.text {
          guard ledger[id] == nil else {
            throw Violation(operation.key, [operation], "\(id) ran although its start was refused")
          }
        }
        guard operation.kind == .transfer, operation.outcome == .ok,
          let end = WorkflowEnd(rawValue: operation.result?.text ?? "")
        else { continue }
        try check(operation, end, ledger[operation.key] ?? [])
        ends.append(end)
      }
      return summary(ends, ledger.values.flatMap { $0 })
    }
  }

  private static func check(_ checkout: HistoryOperation, _ end: WorkflowEnd, _ entries: [Entry])
    throws(Violation)
  {
    let id = checkout.key
    let charges = entries.count { $0 == .charged }
    let refunds = entries.count { $0 == .refunded }
    let problem: String
    switch end {
    case .completed where charges != 1 || refunds != 0:
      problem = "completed with \(charges) charges and \(refunds) refunds"
    case .completed where CheckoutPlot(ofID: id)?.canComplete == false:
      problem = "completed although one of its steps cannot have succeeded"
    case .undone where charges != refunds:
      problem = "was compensated with \(charges) charges and \(refunds) refunds"
    // `WorkflowCheck` reports the other ends.
    default: return
    }
    let listed = entries.map(\.rawValue).joined(separator: ", ")
    throw Violation(id, [checkout], "\(id) \(problem) (ledger: \(listed))")
  }

  private static func summary(_ ends: [WorkflowEnd], _ entries: [Entry])
    -> (isExercised: Bool, summary: String)
  {
    func count(_ entry: Entry) -> Int { entries.count { $0 == entry } }
    let completed = ends.count { $0 == .completed }
    let compensated = ends.count { $0 == .undone }
    let needed: [Entry] = [.killed, .paused, .refunded, .blocked]
    return (
      completed > 0 && compensated > 0 && needed.allSatisfy(entries.contains),
      "\(completed) completed checkouts were charged once, and \(compensated) compensated ones "
        + "have no net charge; workers were killed \(count(.killed)) times and paused "
        + "\(count(.paused)) times; the provider made \(count(.refunded)) refunds, ignored "
        + "\(count(.repeated)) repeated calls, and blocked \(count(.blocked)) calls that arrived "
        + "after their compensation"
    )
  }
}

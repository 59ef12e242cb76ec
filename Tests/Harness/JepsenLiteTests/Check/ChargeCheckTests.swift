import JepsenHistory
import Testing

@testable import JepsenRun

@Suite struct ChargeCheckTests {
  private func operation(
    _ kind: HistoryOperation.Kind, _ key: String, _ value: HistoryValue? = nil,
    result: String? = nil, _ outcome: HistoryOperation.Outcome = .ok
  ) -> HistoryOperation {
    HistoryOperation(
      process: 0, kind: kind, key: key, value: value, result: result.map { .text($0) },
      startNanoseconds: 0, endNanoseconds: 1, outcome: outcome)
  }

  /// Checks one operation beside two correct checkouts, which make the run valid.
  private func check(_ last: HistoryOperation, _ id: String, _ entries: String) -> Verdict {
    let ledger = [
      "a": "charged killed repeated", "b": "paused charged refunded blocked", id: entries,
    ]
    let fields = ledger.map { id, entries in
      HistoryValue.Field(id, .list(entries.split(separator: " ").map { .text(String($0)) }))
    }
    return ChargeCheck.verdict([
      operation(.transfer, "a", result: "completed"), operation(.transfer, "b", result: "undone"),
      last, operation(.scan, ChargeCheck.ledgerKey, .map(fields)),
    ])
  }

  @Test(arguments: [
    ("completed", "declined charged", true), ("completed", "", false),
    ("completed", "charged charged", false), ("completed", "charged refunded", false),
    ("undone", "", true), ("undone", "cancelled blocked", true), ("undone", "charged", false),
    ("undone", "charged charged refunded", false),
  ])
  func theLedgerMustMatchTheOutcome(end: String, entries: String, passes: Bool) {
    let verdict = check(operation(.transfer, "c", result: end), "c", entries)
    #expect(verdict.status == (passes ? .passed : .violated), "\(verdict.text)")
  }

  @Test func aRejectedCheckoutMustNotComplete() {
    let id = "checkout-1-rejected"
    #expect(check(operation(.transfer, id, result: "completed"), id, "charged").status == .violated)
  }

  @Test func aRefusedStartMustNotReachTheProvider() {
    let start = operation(.push, "checkouts", "c", .refused("no quorum"))
    #expect(check(start, "c", "charged").status == .violated)
  }

  @Test func aRunWithoutALedgerOrWorkerFaultsProvesNothing() {
    #expect(ChargeCheck.verdict([]).status == .unknown)
    let empty = operation(.scan, ChargeCheck.ledgerKey, .map([]))
    #expect(ChargeCheck.verdict([empty]).status == .invalid)
  }

  @Test func theProviderChargesAKeyOnceAndNeverAfterItsRefund() {
    let provider = PaymentProvider()
    #expect(provider.charge("c", key: "1", declines: false))
    #expect(provider.charge("c", key: "1", declines: true))
    for key in ["1", "1", "2"] { provider.refund("c", key: key) }
    #expect(!provider.charge("c", key: "2", declines: false))
    #expect(
      provider.entries(of: "c") == [
        .charged, .repeated, .refunded, .repeated, .cancelled, .blocked,
      ])
  }
}

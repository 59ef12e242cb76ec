internal import JepsenHistory
internal import KVBase

/// A mock payment provider. It charges at most once per idempotency key, and a refund also cancels
/// the future calls with its key.
final class PaymentProvider: Sendable {
  enum Entry: String {
    case charged, refunded, declined
    /// A call repeated a charge or a refund, and had no effect.
    case repeated
    /// A refund arrived before its charge.
    case cancelled
    /// A charge arrived after its refund, and had no effect.
    case blocked
    /// The faults of workers are noted too, because they explain the other entries.
    case killed, paused
  }

  private struct State {
    var charged: Set<String> = []
    var cancelled: Set<String> = []
    /// The entries of each checkout, oldest first.
    var ledger: [String: [Entry]] = [:]
  }

  private let state = Locked(State())

  static func receipt(of checkout: String) -> String { "receipt-\(checkout)" }

  /// Returns whether the key is charged. A decline is not remembered, so a later call may succeed.
  func charge(_ checkout: String, key: String, declines: Bool) -> Bool {
    state.withLock { state in
      let entry: Entry =
        if state.cancelled.contains(key) {
          .blocked
        } else if state.charged.contains(key) {
          .repeated
        } else {
          declines ? .declined : .charged
        }
      if entry == .charged { state.charged.insert(key) }
      state.ledger[checkout, default: []].append(entry)
      return entry == .charged || entry == .repeated
    }
  }

  func refund(_ checkout: String, key: String) {
    state.withLock { state in
      let first: Entry = state.charged.contains(key) ? .refunded : .cancelled
      let isNew = state.cancelled.insert(key).inserted
      state.ledger[checkout, default: []].append(isNew ? first : .repeated)
    }
  }

  func note(_ entry: Entry, for checkout: String) {
    state.withLock { $0.ledger[checkout, default: []].append(entry) }
  }

  func entries(of checkout: String) -> [Entry] { state.withLock { $0.ledger[checkout] ?? [] } }

  var historyValue: HistoryValue {
    let ledger = state.withLock { $0.ledger }.sorted { $0.key < $1.key }
    return .map(ledger.map { .init($0.key, .list($0.value.map { .text($0.rawValue) })) })
  }
}

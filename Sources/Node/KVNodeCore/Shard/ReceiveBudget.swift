/// Rate-limits the snapshots and ap replica copies that a node receives.
///
/// Both are pulled one chunk at a time. Each received chunk gets a ticket, which records how many
/// bytes the node had received before it. The transfer requests its next chunk once the rate limit
/// has allowed that many bytes. Concurrent transfers therefore take turns, and the node exceeds its
/// rate by only one or two chunks per transfer.
struct ReceiveBudget: Sendable {
  struct Ticket: Sendable {
    fileprivate var bytes: UInt64 = 0
    init() {}
  }

  /// Total bytes received since the node started.
  private(set) var receivedBytes: UInt64 = 0
  private var allowedBytes: UInt64 = 0

  /// Allows `bytes` more. Unused allowance does not accumulate.
  mutating func refill(_ bytes: Int) {
    allowedBytes = min(allowedBytes, receivedBytes) + UInt64(bytes)
  }

  mutating func received(_ bytes: Int) -> Ticket {
    var ticket = Ticket()
    ticket.bytes = receivedBytes
    receivedBytes += UInt64(bytes)
    return ticket
  }

  func isDue(_ ticket: Ticket) -> Bool { ticket.bytes <= allowedBytes }
}

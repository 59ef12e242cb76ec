/// Rate-limits the snapshots and ap replica copies that a node receives.
///
/// Both are pulled one chunk at a time. Each received chunk gets a ticket, which records how many
/// bytes the node had received before it. The transfer requests its next chunk once the rate limit
/// has allowed that many bytes. Concurrent transfers therefore take turns, and the node exceeds its
/// rate by only one or two chunks per transfer.
package struct ReceiveBudget: Sendable {
  package struct Ticket: Sendable {
    fileprivate var bytes: UInt64 = 0
    package init() {}
  }

  /// Total bytes received since the node started.
  package private(set) var receivedBytes: UInt64 = 0
  private var allowedBytes: UInt64 = 0

  package init() {}

  /// Allows `bytes` more. Unused allowance does not accumulate.
  package mutating func refill(_ bytes: Int) {
    allowedBytes = min(allowedBytes, receivedBytes) + UInt64(bytes)
  }

  package mutating func received(_ bytes: Int) -> Ticket {
    var ticket = Ticket()
    ticket.bytes = receivedBytes
    receivedBytes += UInt64(bytes)
    return ticket
  }

  package func isDue(_ ticket: Ticket) -> Bool { ticket.bytes <= allowedBytes }
}

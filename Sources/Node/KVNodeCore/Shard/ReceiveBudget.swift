/// Paces the snapshots and the copies of ap replicas that a node receives.
///
/// Both are pulled, one piece at a time. Whoever receives a piece gets a ticket, and asks for the
/// next one when the rate has covered all that came before. So transfers take turns, and the node
/// is ahead of its rate by a piece or two for each of them.
struct ReceiveBudget: Sendable {
  struct Ticket: Sendable {
    fileprivate var bytes: UInt64 = 0
    init() {}
  }

  /// Since the node started.
  private(set) var receivedBytes: UInt64 = 0
  private var allowedBytes: UInt64 = 0

  /// What is not used is not saved up.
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

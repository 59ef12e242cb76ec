package import KVBase
internal import Synchronization

/// Charges the buffers of one port's connections to a `RequestBudget`, and closes connections while
/// that is exceeded. It is confined to the thread of the port's event loop.
///
/// The connections that have held the most bytes for the longest time are closed first, so a client
/// that sends and reads promptly outlasts a stalled one. A port cannot close the connections of
/// another port. It may therefore always use a third of the limit, which its loops share equally.
package final class PortBuffers {
  /// Bytes that several connections send. They are charged once, until the last one has sent them.
  package final class SharedBytes {
    /// An estimate of the memory of this object and of its buffer's header.
    private static var overhead: Int { 96 }

    let bytes: Bytes
    private let port: PortBuffers

    /// The charge can close connections.
    package init(_ bytes: Bytes, of port: PortBuffers) {
      self.bytes = bytes
      self.port = port
      port.charge(bytes.count + Self.overhead)
    }

    deinit { port.charge(-bytes.count - Self.overhead) }
  }

  /// The buffers of one connection. Its owner must call `end`.
  package final class Share {
    /// The bytes that the owner holds, such as an incomplete request.
    package var heldBytes = 0 { didSet { recount() } }
    /// The connection's pending output, apart from `SharedBytes`.
    @safe @exclusivity(unchecked) private var unsentBytes = 0
    /// The `SharedBytes` that the connection keeps in memory. They count only towards its cost.
    private var sharedBytes = 0

    private var port: PortBuffers?
    fileprivate let evict: () -> Void
    @safe @exclusivity(unchecked) private var chargedBytes = 0
    /// When the buffers were last empty, or last shrank.
    private var lastProgress = Instant.zero

    /// `evict` closes the connection. Any write or charge on the same port can call it.
    package init(of port: PortBuffers, evict: @escaping () -> Void) {
      self.port = port
      self.evict = evict
    }

    /// Releases the charge, and ignores later changes.
    package func end() { port.take()?.charge(-chargedBytes, to: self, isEmpty: true) }

    func setUnsent(own: Int, shared: Int) {
      unsentBytes = own
      if shared != sharedBytes, let port {
        if shared < sharedBytes || isEmpty { lastProgress = SystemClock.instant() }
        sharedBytes = shared
        port.charge(0, to: self, isEmpty: isEmpty)
      }
      recount()
    }

    private var isEmpty: Bool { chargedBytes == 0 && sharedBytes == 0 }

    private func recount() {
      // Only whole pages count, so small requests never touch the shared counter.
      let change = ((heldBytes + unsentBytes) & ~4095) - chargedBytes
      guard change != 0, let port else { return }
      if change < 0 || isEmpty { lastProgress = SystemClock.instant() }
      chargedBytes += change
      port.charge(change, to: self, isEmpty: isEmpty)
    }

    /// The age is capped, so that the few bytes of a long-lived stream never outweigh a burst.
    fileprivate func cost(at now: Instant) -> Double {
      Double(chargedBytes + sharedBytes) * Double(min((now - lastProgress).milliseconds, 5000) + 10)
    }
  }

  private let budget: RequestBudget
  private let reservedBytes: Int
  private var bytes = 0
  /// The shares that have a charge, or keep shared bytes in memory.
  private var shares: [ObjectIdentifier: Share] = [:]

  package init(_ budget: RequestBudget, seat: PortLoops.Seat? = nil) {
    self.budget = budget
    reservedBytes = seat?.share(of: budget.bufferLimit / 3) ?? budget.bufferLimit / 3
  }

  private var excessBytes: Int {
    min(
      budget.buffered.load(ordering: .relaxed) - budget.bufferLimit,
      bytes - reservedBytes)
  }

  private func charge(_ change: Int, to share: Share, isEmpty: Bool) {
    shares[ObjectIdentifier(share)] = isEmpty ? nil : share
    charge(change)
  }

  private func charge(_ change: Int) {
    bytes += change
    budget.buffered.add(change, ordering: .relaxed)
    guard change > 0, excessBytes > 0 else { return }
    let now = SystemClock.instant()
    for victim in shares.values.sorted(by: { $0.cost(at: now) > $1.cost(at: now) }) {
      // The margin spreads the cost of sorting over many charges.
      guard excessBytes > -budget.bufferLimit / 32 else { return }
      // An earlier eviction may have ended this share, and released its owner.
      guard shares[ObjectIdentifier(victim)] != nil else { continue }
      budget.evictions.add(1, ordering: .relaxed)
      victim.end()
      victim.evict()
    }
  }
}

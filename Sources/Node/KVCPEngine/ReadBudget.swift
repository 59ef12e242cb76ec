internal import KVBase
internal import KVCommand
internal import KVNodeContract

/// Limits the memory that pending cp reads hold, per node and per connection. A read is charged
/// from its request until its reply, whether it waits for a heartbeat round, an index or a read
/// thread.
///
/// A waiting read stops retaining its connection's receive buffer after about
/// `WaitingReads.longestAttachment`, so the charged bytes approximate the memory actually held.
struct ReadBudget: Sendable {
  /// Bytes charged per read in addition to its keys, for its queue slots and its caller.
  private static let overhead = 256
  /// Bytes charged for each comparison and operation of a transaction, in addition to its keys.
  private static let operationOverhead = 128
  /// Up to this many connections keep their entries without a read, which saves most insertions.
  private static let keptConnections = 256

  private let limits: MemoryLimits
  private var bytes = 0
  /// Bytes held per connection. Never iterated, because dictionary order is not deterministic.
  private var connections: [ConnectionID: Int] = [:]

  init(_ limits: MemoryLimits = MemoryLimits()) { self.limits = limits }

  /// Returns the bytes to charge for a read.
  static func cost(of command: ReadCommand) -> Int {
    switch command {
    case .get(_, let key): overhead + key.count
    case .multiGet(_, let keys): keys.reduce(overhead) { $0 + $1.count + 32 }
    case .scan(let scan): overhead + scan.from.count + (scan.to?.count ?? 0)
    case .pending(let read): cost(of: read)
    case .transaction(let transaction): cost(of: transaction)
    case .history(_, let request, _): cost(of: request)
    }
  }

  private static func cost(of request: HistoryRequest) -> Int {
    if case .operation(.range(let query)) = request, case .key(let key) = query.keys {
      return overhead + operationOverhead + key.count
    }
    // A decoded operation takes a few times the memory of its encoding.
    return overhead + 4 * request.encoded.count
  }

  private static func cost(of transaction: Transaction) -> Int {
    let (keys, ranges) = transaction.footprint
    var bytes = keys.reduce(overhead) { $0 + $1.count + operationOverhead }
    for range in ranges { bytes += range.from.count + (range.to?.count ?? 0) + operationOverhead }
    for comparison in transaction.comparisons {
      if case .value(let value) = comparison.operand { bytes += value.count }
    }
    return bytes
  }

  /// Charges a read. Returns false if that would exceed the node's or the connection's limit. A
  /// limit does not apply if no other read counts against it.
  mutating func reserve(_ cost: Int, for connection: ConnectionID) -> Bool {
    guard bytes + cost <= limits.heldReadBytes || bytes == 0 else { return false }
    let limit = limits.connectionReadBytes
    func charge(_ held: inout Int) -> Bool {
      let fits = held == 0 || held + cost <= limit || CPEngineFault.heldReadsUnbounded.isPlanted
      if fits { held += cost }
      return fits
    }
    guard charge(&connections[connection, default: 0]) else { return false }
    bytes += cost
    return true
  }

  mutating func release(_ cost: Int, of connection: ConnectionID) {
    bytes -= cost
    func subtract(from held: inout Int) -> Int {
      held -= cost
      return held
    }
    let left = subtract(from: &connections[connection, default: 0])
    precondition(
      left >= 0 && bytes >= 0,
      "read budget underflow: released \(cost) bytes for connection \(connection), which had "
        + "reserved \(left + cost) bytes")
    guard left == 0, connections.count > Self.keptConnections else { return }
    if bytes == 0 { connections = [:] } else { connections[connection] = nil }
  }

  func isHeld(by connection: ConnectionID) -> Bool { connections[connection, default: 0] > 0 }
}

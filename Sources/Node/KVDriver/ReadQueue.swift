internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVNodeCore

/// Reads that are deferred because a resource is exhausted. A read waits if this event loop
/// iteration has produced too many reply bytes, if its client is not reading replies, if the disk
/// read threads are busy, or if ap reads hold too much memory.
struct ReadQueue {
  enum Read {
    case group(NodeOutputs.Read)
    /// The scans of one request, whose bounds already have their own buffers.
    case groups([NodeOutputs.Read])
    case partition(NodeOutputs.APRead)

    var connection: ConnectionID? {
      switch self {
      case .group(let read): read.connection
      case .groups(let scans): scans[0].connection
      case .partition(let read): read.connection
      }
    }

    /// A copy with its own buffer, so that a long wait does not keep the request's buffer alive.
    fileprivate var detached: Read {
      switch self {
      case .group(var read):
        read.command = read.command.detached()
        return .group(read)
      case .groups: return self
      case .partition(var read):
        read.query = read.query.detached()
        return .partition(read)
      }
    }
  }

  /// Limits the number of concurrent disk reads for clients. Single-record reads have one instance,
  /// and scans and multi-gets have another, so that neither kind waits for the other.
  struct DiskReads {
    private let limit: Int
    private var running = 0
    /// Reads that wait to start. The queue cannot overflow, because its capacity equals the maximum
    /// number of cp and ap reads that a node has in progress.
    private var waiting = RingQueue<Read>(limit: NodeLimits.openReads + NodeLimits.queries)

    init(limit: Int) { self.limit = limit }

    /// Returns true if the read may start now. Otherwise queues it until another read ends.
    mutating func begin(_ read: Read) -> Bool {
      guard running < limit || DriverFault.diskReadsUnbounded.isPlanted else {
        waiting.append(read.detached)
        return false
      }
      running += 1
      return true
    }

    var isIdle: Bool { running == 0 && waiting.isEmpty }

    mutating func end() { running -= 1 }

    /// Returns the next queued read if fewer than `limit` reads are running. Call this repeatedly
    /// until it returns `nil`, because a returned read may find its data in memory and not use the
    /// disk.
    mutating func next() -> Read? {
      running < limit ? waiting.popFirst() : nil
    }
  }

  private struct Congestion {
    var reads: [Read] = []
    /// When the connection became congested or was last seen to make progress in sending.
    var since: Instant
  }

  private var records: DiskReads
  private var pages: DiskReads
  private let longestCongestion: TimeAmount
  /// Reads of ap keyspaces that wait for memory. An ap read holds its values until other replicas
  /// respond, and `DriverLimits.apReadBytes` limits the total size of those values.
  var apReads = RingQueue<Read>(limit: NodeLimits.queries)
  private var lastStallCheck = Instant.zero
  private var nextTurnReads: [Read] = []
  /// The congested connections. Dictionary order is not deterministic, so sort the keys before
  /// iterating.
  private var congestions: [ConnectionID: Congestion] = [:]

  init(_ limits: DriverLimits = DriverLimits()) {
    records = DiskReads(limit: limits.recordReads)
    pages = DiskReads(limit: limits.pageReads)
    longestCongestion = limits.longestCongestion
  }

  /// The client reads from disk of the given kind, which is `recordRead` or `pageRead`.
  subscript(kind: JobKind) -> DiskReads {
    _read { if kind == .recordRead { yield records } else { yield pages } }
    _modify { if kind == .recordRead { yield &records } else { yield &pages } }
  }

  var isIdle: Bool {
    records.isIdle && pages.isIdle && apReads.isEmpty && nextTurnReads.isEmpty
      && congestions.isEmpty
  }

  /// Removes and returns the reads that were deferred to this event loop iteration.
  mutating func takeHeld() -> [Read] {
    defer { nextTurnReads = [] }
    return nextTurnReads
  }

  mutating func holdForNextTurn(_ read: Read) { nextTurnReads.append(read.detached) }

  mutating func holdAPRead(_ read: Read) { apReads.append(read.detached) }

  /// Marks a connection as congested: replies are queued faster than its client reads them. Its
  /// reads are deferred.
  mutating func congested(_ connection: ConnectionID, now: Instant) {
    if congestions[connection] == nil { congestions[connection] = Congestion(since: now) }
  }

  /// Returns the connections that have been congested without progress for too long. Their clients
  /// are not reading and would otherwise hold their reads forever. `hasDrained` returns whether a
  /// connection has made progress since the last call.
  mutating func stalled(
    now: Instant, _ hasDrained: (ConnectionID) -> Bool
  ) -> [ConnectionID] {
    // `hasDrained` makes a system call per connection, so do not ask on every tick.
    guard !congestions.isEmpty, now - lastStallCheck >= .seconds(1) else { return [] }
    lastStallCheck = now
    let connections = congestions.keys.sorted { $0.rawValue < $1.rawValue }
    return connections.filter { connection in
      if hasDrained(connection) { congestions[connection]?.since = now }
      return congestions[connection].map { now - $0.since > longestCongestion } ?? false
    }
  }

  /// Defers the read if its connection is congested, and returns whether it did.
  mutating func holdIfCongested(_ read: Read) -> Bool {
    guard !congestions.isEmpty, let connection = read.connection,
      congestions[connection] != nil
    else { return false }
    congestions[connection]?.reads.append(read.detached)
    return true
  }

  /// Releases the deferred reads of a connection that is no longer congested or has closed.
  mutating func release(_ connection: ConnectionID) {
    nextTurnReads += congestions.removeValue(forKey: connection)?.reads ?? []
  }
}

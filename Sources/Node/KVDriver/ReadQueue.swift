internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVNodeCore
internal import KVState

/// Reads that are deferred because a resource is exhausted. A read waits if this event loop
/// iteration has produced too many reply bytes, if its client is not reading replies, if the disk
/// read threads are busy, or if ap reads hold too much memory. Users take turns in each of these
/// queues. The core limits the reads in progress, and thus their lengths.
struct ReadQueue {
  enum Read {
    case group(NodeOutputs.Read)
    /// The scans of one request, whose bounds already have their own buffers.
    case groups([NodeOutputs.Read])
    case partition(NodeOutputs.APRead)
    /// Short ap pages for the requests of one connection, or for other nodes.
    case pages([NodeOutputs.APRead])

    var caller: Caller? {
      switch self {
      case .group(let read): read.caller
      case .groups(let scans): scans[0].caller
      case .partition(let read): read.client?.caller
      case .pages(let reads): reads[0].client?.caller
      }
    }

    var user: UserID { caller?.user ?? .anonymous }

    var deadline: Instant {
      switch self {
      case .group(let read): read.deadline
      case .groups(let scans): scans[0].deadline
      case .partition(let read): read.client?.deadline ?? .distantFuture
      case .pages(let reads): reads.reduce(.zero) { max($0, $1.client?.deadline ?? .distantFuture) }
      }
    }

    func isAmong(_ abandoned: AbandonedRequests) -> Bool {
      guard case .pages(let reads) = self else { return caller.map(abandoned.contains) ?? false }
      return reads.allSatisfy { Read.partition($0).isAmong(abandoned) }
    }

    fileprivate var withoutWaitForParts: Read {
      func ended(_ read: NodeOutputs.Read) -> NodeOutputs.Read {
        var read = read
        read.waitsForParts = false
        return read
      }
      return switch self {
      case .group(let read): .group(ended(read))
      case .groups(let scans): .groups(scans.map(ended))
      case .partition, .pages: self
      }
    }

    /// A copy with its own buffer, so that a long wait does not keep the request's buffer alive.
    var detached: Read {
      switch self {
      case .group(var read):
        read.command = read.command.detached()
        return .group(read)
      case .groups: return self
      case .partition(var read):
        read.query = read.query.detached()
        return .partition(read)
      case .pages(var reads):
        for at in reads.indices { reads[at].query = reads[at].query.detached() }
        return .pages(reads)
      }
    }
  }

  /// Limits the number of concurrent disk reads for clients. Single-record reads have one instance,
  /// and scans and multi-gets have another, so that neither kind waits for the other. An
  /// authenticated user gets only a share of the limit, because one read can take seconds.
  struct DiskReads {
    private let limit: Int
    private var running = 0
    /// The running reads of authenticated users.
    private var shares = UserShares()
    fileprivate var waiting = FairQueue<Read>()

    init(limit: Int) { self.limit = limit }

    /// Returns true if the read may start now. Otherwise queues it until another read ends.
    mutating func begin(_ read: Read) -> Bool {
      let user = read.user
      guard shares.admits(user, free: limit - running) || DriverFault.diskReadsUnbounded.isPlanted
      else {
        waiting.append(read.detached, for: user)
        return false
      }
      running += 1
      shares.add(1, for: user)
      return true
    }

    var isIdle: Bool { running == 0 && waiting.isEmpty }

    mutating func end(for user: UserID) {
      running -= 1
      shares.add(-1, for: user)
    }

    /// Returns the next queued read that may start. Call this repeatedly until it returns `nil`,
    /// because a returned read may find its data in memory and not use the disk.
    mutating func next() -> Read? {
      guard !waiting.isEmpty else { return nil }
      return waiting.popFirst { [shares, free = limit - running] in shares.admits($0, free: free) }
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
  var apReads = FairQueue<Read>()
  private var lastStallCheck = Instant.zero
  /// Reads that wait for an event loop iteration with room for their replies.
  var nextTurnReads = FairQueue<Read>()
  /// The congested connections. Dictionary order is not deterministic, so sort the keys before
  /// iterating.
  private var congestions: [ConnectionID: Congestion] = [:]

  /// The reads in a cut that wait for the finish of a part. They hold no thread and no lock.
  private var blocked: [(read: Read, part: PreparedPart, until: Instant)] = []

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
      && congestions.isEmpty && !awaitsParts
  }

  /// Removes and returns the waiting reads of the requests.
  mutating func remove(_ abandoned: AbandonedRequests) -> [Read] {
    func matches(_ read: Read) -> Bool { read.isAmong(abandoned) }
    var removed = records.waiting.removeAll(where: matches)
    removed += pages.waiting.removeAll(where: matches)
    removed += apReads.removeAll(where: matches)
    removed += nextTurnReads.removeAll(where: matches)
    removed += blocked.map(\.read).filter(matches)
    blocked.removeAll { matches($0.read) }
    for connection in congestions.keys.sorted() {
      removed += congestions[connection]?.reads.filter(matches) ?? []
      congestions[connection]?.reads.removeAll(where: matches)
    }
    return removed
  }

  mutating func holdForNextTurn(_ read: Read) {
    nextTurnReads.append(read.detached, for: read.user)
  }

  var awaitsParts: Bool { !blocked.isEmpty }

  mutating func hold(_ read: Read, for part: PreparedPart, now: Instant) {
    blocked.append((read.detached, part, now + DriverLimits.partWait))
  }

  /// Makes the reads whose parts have finished, or whose wait is over, run with the deferred ones.
  mutating func releaseBlocked(now: Instant) {
    for waiter in exchange(&blocked, with: []) {
      if waiter.part.isFinished {
        nextTurnReads.append(waiter.read, for: waiter.read.user)
      } else if now >= waiter.until {
        nextTurnReads.append(waiter.read.withoutWaitForParts, for: waiter.read.user)
      } else {
        blocked.append(waiter)
      }
    }
  }

  mutating func holdAPRead(_ read: Read) { apReads.append(read.detached, for: read.user) }

  /// Marks a connection as congested: replies are queued faster than its client reads them. Its
  /// reads are deferred.
  mutating func congested(_ connection: ConnectionID, now: Instant) {
    if congestions[connection] == nil { congestions[connection] = Congestion(since: now) }
  }

  func isCongested(_ connection: ConnectionID) -> Bool {
    !congestions.isEmpty && congestions[connection] != nil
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
    guard let connection = read.caller?.connection, isCongested(connection) else { return false }
    congestions[connection]?.reads.append(read.detached)
    return true
  }

  /// Releases the deferred reads of a connection that is no longer congested or has closed.
  mutating func release(_ connection: ConnectionID) {
    for read in congestions.removeValue(forKey: connection)?.reads ?? [] {
      nextTurnReads.append(read, for: read.user)
    }
  }
}

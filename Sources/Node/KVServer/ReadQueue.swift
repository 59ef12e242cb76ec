internal import KVBase
internal import KVCommand
internal import KVNodeCore
internal import KVQuorum

/// Reads that clients wait for and that have not begun, since there is no room for more answers: in
/// the turn, on the way to a client that does not take them, or on the threads that read files.
struct ReadQueue {
  enum Read {
    case group(NodeOutputs.Read)
    case partition(NodeOutputs.QuorumRead)

    var connection: ConnectionID? {
      switch self {
      case .group(let read): read.connection
      case .partition(let read): read.connection
      }
    }

    /// With a buffer of its own, since it may wait for long.
    fileprivate var detached: Read {
      switch self {
      case .group(var read):
        read.command = read.command.detached()
        return .group(read)
      case .partition(var read):
        read.query = read.query.detached()
        return .partition(read)
      }
    }
  }

  /// What files are read for: single records, and everything longer. Neither waits for the other.
  struct Files {
    private let limit: Int
    private var running = 0
    /// The core has no more reads open than that, in keyspaces of both modes.
    private var waiting = RingQueue<Read>(limit: Limits.openReads + Limits.queries)

    init(limit: Int) { self.limit = limit }

    /// False where it has to wait for another one's end.
    mutating func begin(_ read: Read) -> Bool {
      guard running < limit else {
        waiting.append(read.detached)
        return false
      }
      running += 1
      return true
    }

    mutating func end() { running -= 1 }

    /// The next one that waited, while there is room. It may need no file any more: so this is
    /// asked until there is none.
    mutating func next() -> Read? {
      running < limit ? waiting.popFirst() : nil
    }
  }

  private struct Congestion {
    var reads: [Read] = []
    /// When it was last seen to take anything.
    var since: Instant
  }

  var records = Files(limit: Limits.recordReads)
  var pages = Files(limit: Limits.pageReads)
  /// Of ap keyspaces, while others hold as much as they may until other replicas have answered.
  var quorums = RingQueue<Read>(limit: Limits.queries)
  private var ofNextTurn: [Read] = []
  /// Connections that are congested. For look-up only.
  private var congestions: [ConnectionID: Congestion] = [:]

  /// Those that waited for this turn.
  mutating func takeHeld() -> [Read] {
    defer { ofNextTurn = [] }
    return ofNextTurn
  }

  mutating func holdForNextTurn(_ read: Read) { ofNextTurn.append(read.detached) }

  mutating func holdForOthers(_ read: Read) { quorums.append(read.detached) }

  /// The connection does not take what it is sent: its reads wait.
  mutating func congested(_ connection: ConnectionID, now: Instant) {
    if congestions[connection] == nil { congestions[connection] = Congestion(since: now) }
  }

  /// Connections that have taken nothing for long: whoever is there does not read, and would hold
  /// its reads for ever. `hasDrained`: since it was last asked.
  mutating func stalled(
    now: Instant, _ hasDrained: (ConnectionID) -> Bool
  ) -> [ConnectionID] {
    let connections = congestions.keys.sorted { $0.rawValue < $1.rawValue }
    return connections.filter { connection in
      if hasDrained(connection) { congestions[connection]?.since = now }
      return congestions[connection].map { now - $0.since > Limits.longestCongestion } ?? false
    }
  }

  /// Holds a read whose connection is congested; false where it is not.
  mutating func holds(_ read: Read) -> Bool {
    guard !congestions.isEmpty, let connection = read.connection,
      congestions[connection] != nil
    else { return false }
    congestions[connection]?.reads.append(read.detached)
    return true
  }

  /// The connection takes what it is sent again, or is gone.
  mutating func release(_ connection: ConnectionID) {
    ofNextTurn += congestions.removeValue(forKey: connection)?.reads ?? []
  }
}

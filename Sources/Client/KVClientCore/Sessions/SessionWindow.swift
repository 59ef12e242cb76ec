internal import KVBase

/// The sliding window of this client's unacknowledged mutations to one group.
///
/// Sequence numbers increase across all groups, but each group stores its own results. Each group
/// therefore has its own watermark (`lowestUnacknowledged`), and a group without a leader does not
/// block the others.
///
/// The window spans all mutations from the watermark to the newest, including those in between that
/// have finished. It holds at most `Limits.resultsPerSession` mutations, which is the number of
/// results that a group stores per client.
struct SessionWindow: Sendable {
  private struct Entry {
    var sequence: UInt64
    var isDone: Bool
  }

  /// The client ID used with this group.
  private(set) var client: ClientID
  /// Whether the group may hold a session for the current client ID. `true` once a mutation has
  /// used the ID or is about to be retried under it.
  private(set) var isUsed = false
  private var entries = RingQueue<Entry>(limit: Limits.resultsPerSession)
  /// The ordinal of the first entry. Entries are numbered consecutively as they are added, so an
  /// entry's ordinal stays valid when the window slides.
  private var firstOrdinal: UInt64 = 0
  /// The calls that are waiting for room in the window.
  var waiting = RingQueue<CallRef>(limit: ClientLimits.waitingMutations)
  /// These precede the other waiting calls, so that a backlog of writes ends no lease.
  var waitingRenewals: RingQueue<CallRef> = RingQueue(limit: ClientLimits.waitingMutations)
  /// When the group last applied one of the window's mutations.
  var appliedAt: Instant = .zero

  init(client: ClientID) { self.client = client }

  var isFull: Bool { entries.isFull }
  var count: Int { entries.count }

  /// The lowest sequence number whose mutation has not finished.
  var lowestUnacknowledged: UInt64? { entries.first?.sequence }

  /// Switches to a new client ID for this group.
  mutating func renew(as client: ClientID) {
    self.client = client
    isUsed = count > 0
  }

  /// Adds an entry for `sequence` and returns its ordinal. `sequence` must be higher than all
  /// earlier ones, and the window must not be full.
  mutating func open(_ sequence: UInt64) -> UInt64 {
    isUsed = true
    let added = entries.append(Entry(sequence: sequence, isDone: false))
    precondition(
      added,
      "too many mutations in flight: cannot add sequence number \(sequence), because the session"
        + " window holds \(entries.count) entries (limit \(entries.limit))")
    return firstOrdinal + UInt64(entries.count - 1)
  }

  /// Marks a mutation as finished and slides the window past all finished mutations at its start.
  mutating func close(_ ordinal: UInt64) {
    precondition(
      ordinal >= firstOrdinal && ordinal < firstOrdinal + UInt64(entries.count),
      "cannot mark mutation number \(ordinal) as finished: it is outside the session window, which "
        + "has \(entries.count) entries starting at number \(firstOrdinal)")
    entries[Int(ordinal - firstOrdinal)].isDone = true
    while let first = entries.first, first.isDone {
      _ = entries.popFirst()
      firstOrdinal += 1
    }
  }
}

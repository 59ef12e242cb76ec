internal import KVBase
internal import KVCommand

/// Identifies an in-flight mutation for retry deduplication: its client ID, its sequence number,
/// and its entry in the `SessionWindow` of its Raft group.
struct SessionTicket: Hashable, Sendable {
  var client: ClientID
  var sequence: UInt64
  var group: Int
  fileprivate var ordinal: UInt64
}

/// The client's side of retry deduplication: its client ID in each Raft group and the mutations in
/// flight to each group.
///
/// Each group has a window that limits the mutations in flight. A mutation gets a ticket with the
/// next sequence number when it enters the window. If the window is full, the mutation is queued.
/// If the queue is full too, the mutation is refused. The ticket is released when the call
/// finishes.
///
/// A client ID contains the time at which it was created. The client starts with one ID for all
/// groups. If a group has evicted the session or rejects the ID's timestamp, it responds with a
/// timestamp that it accepts. If it can safely retry the mutation, the client then creates a new ID
/// for that group only (`renewed`) and keeps its sessions in the other groups. `endAll` ends the
/// sessions that the groups may hold for this client.
struct Sessions: Sendable {
  enum Admission {
    case admitted(SessionTicket)
    case waits
    /// The queue is full: `ClientLimits.waitingMutations` mutations are already waiting.
    case refused
  }

  private let initialID: ClientID
  private var nextSequence: UInt64 = 1
  /// The in-flight mutations of each Raft group, indexed by group ID. Empty until the cluster map
  /// is known.
  private var windows: [SessionWindow] = []
  private var random: SeededRandom

  init(random: SeededRandom, now: Now) {
    self.random = random
    initialID = ClientID(createdMilliseconds: now.wallMilliseconds, random: self.random.next())
  }

  /// Creates one `SessionWindow` per Raft group when the first cluster map arrives. The number of
  /// groups never changes.
  mutating func prepare(groups: Int) {
    if windows.isEmpty {
      windows = Array(repeating: SessionWindow(client: initialID), count: groups)
    }
    precondition(windows.count == groups, "group count changed from \(windows.count) to \(groups)")
  }

  mutating func admit(_ call: CallRef, to group: Int) -> Admission {
    guard windows[group].isFull else {
      let ordinal = windows[group].open(nextSequence)
      defer { nextSequence += 1 }
      return .admitted(
        SessionTicket(
          client: windows[group].client, sequence: nextSequence, group: group, ordinal: ordinal))
    }
    return windows[group].waiting.append(call) ? .waits : .refused
  }

  /// Removes a finished mutation from its group's window of in-flight mutations. `nextWaiting` may
  /// then return queued calls.
  mutating func release(_ ticket: SessionTicket) { windows[ticket.group].close(ticket.ordinal) }

  /// Dequeues the next mutation that is waiting for `group`. Returns `nil` if none is waiting or
  /// the group still has too many mutations in flight.
  mutating func nextWaiting(for group: Int) -> CallRef? {
    windows[group].isFull ? nil : windows[group].waiting.popFirst()
  }

  /// Returns the deduplication header to send with a mutation: its client ID, its sequence number
  /// and the lowest unacknowledged sequence number of its group.
  func stamp(_ ticket: SessionTicket) -> SessionStamp {
    SessionStamp(
      client: ticket.client, sequence: ticket.sequence,
      lowestUnacknowledged: windows[ticket.group].lowestUnacknowledged ?? ticket.sequence)
  }

  /// Called after a Raft group has refused a mutation's client ID. Returns `ticket` with a new
  /// client ID, for the retry. The new ID is created with the timestamp `time`, unless an earlier
  /// refusal has already replaced the group's ID.
  mutating func renewed(_ ticket: SessionTicket, createdAt time: UInt64) -> SessionTicket {
    if ticket.client == windows[ticket.group].client {
      windows[ticket.group].renew(as: ClientID(createdMilliseconds: time, random: random.next()))
    }
    var renewed = ticket
    renewed.client = windows[ticket.group].client
    return renewed
  }

  /// Returns the groups in which the client should end its session, each with the client ID used
  /// there. These are the groups in which the current ID has been used and that have no mutation in
  /// flight. Later mutations to them use a new client ID.
  mutating func endAll(now: Now) -> [(group: Int, client: ClientID)] {
    var left: [(group: Int, client: ClientID)] = []
    for group in windows.indices where windows[group].isUsed && windows[group].count == 0 {
      left.append((group, windows[group].client))
      windows[group].renew(
        as: ClientID(createdMilliseconds: now.wallMilliseconds, random: random.next()))
    }
    return left
  }
}

internal import KVBase
internal import KVCommand

/// A mutation's client ID, sequence number and slot in its group's `SessionWindow`.
struct SessionTicket: Hashable, Sendable {
  var client: ClientID
  var sequence: UInt64
  var group: Int
  fileprivate var ordinal: UInt64
}

/// The client's side of retry deduplication: its client ID in each group and the mutations in
/// flight to each group.
///
/// A mutation gets the next sequence number when it is admitted to its group's window. If the
/// window is full, the mutation is queued. If the queue is full too, the mutation is refused. The
/// ticket is released when the call finishes.
///
/// The client starts with one ID for all groups. A group that has evicted the session, or rejects
/// the ID's creation time, responds with a creation time that it accepts. The client then creates a
/// new ID for that group only (`renewed`) and keeps its sessions in the other groups. `endAll` ends
/// the sessions that the groups may hold for this client.
struct Sessions: Sendable {
  enum Admission {
    case admitted(SessionTicket)
    case waits
    /// The queue is full: `Limits.clientWaitingMutations` mutations are already waiting.
    case refused
  }

  private let first: ClientID
  private var nextSequence: UInt64 = 1
  /// One window per group. Empty until the cluster map is known.
  private var windows: [SessionWindow] = []
  private var random: SeededRandom

  init(random: SeededRandom, now: Now) {
    self.random = random
    first = ClientID(createdMilliseconds: now.wallMilliseconds, random: self.random.next())
  }

  /// Creates the windows when the first cluster map arrives. The number of groups never changes.
  mutating func prepare(groups: Int) {
    if windows.isEmpty {
      windows = Array(repeating: SessionWindow(client: first), count: groups)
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

  /// Releases the window slot of a finished mutation. `nextWaiting` may then return queued calls.
  mutating func release(_ ticket: SessionTicket) { windows[ticket.group].close(ticket.ordinal) }

  /// Dequeues a call that is waiting for `group`, if the group's window has room.
  mutating func nextWaiting(for group: Int) -> CallRef? {
    windows[group].isFull ? nil : windows[group].waiting.popFirst()
  }

  /// Returns the stamp to send with a mutation: its client ID, its sequence number and the lowest
  /// unacknowledged sequence number of its group.
  func stamp(_ ticket: SessionTicket) -> SessionStamp {
    SessionStamp(
      client: ticket.client, sequence: ticket.sequence,
      lowestUnacknowledged: windows[ticket.group].lowestUnacknowledged ?? ticket.sequence)
  }

  /// Returns the ticket with which to retry a mutation after its group refused the client ID. If
  /// the refused ID is still the group's current ID, this method first replaces it with a new ID
  /// whose creation time is `time`.
  mutating func renewed(_ ticket: SessionTicket, createdAt time: UInt64) -> SessionTicket {
    if ticket.client == windows[ticket.group].client {
      windows[ticket.group].renew(as: ClientID(createdMilliseconds: time, random: random.next()))
    }
    var renewed = ticket
    renewed.client = windows[ticket.group].client
    return renewed
  }

  /// Returns the groups that may hold a session for this client and have no mutation in flight,
  /// each with the client ID used for it. Each returned group is switched to a new client ID.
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

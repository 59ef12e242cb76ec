internal import KVBase
internal import KVCommand
internal import KVWire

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
/// for that group only (`renew`) and keeps its sessions in the other groups. `endAll` ends the
/// sessions that the groups may hold for this client.
struct Sessions: Sendable {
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

  /// Gives a mutation its ticket and returns `nil`. If too many mutations to its Raft group are in
  /// flight, returns a step that queues the mutation, or fails it if the queue is full.
  mutating func admit(_ call: inout Call, _ ref: CallRef) -> CallStep? {
    guard case .group(let group) = call.route else {
      preconditionFailure(
        "invalid route for a mutation: expected a Raft group, found \(call.route)")
    }
    guard windows[group].isFull else {
      call.ticket = nextTicket(in: group)
      return nil
    }
    let isQueued: Bool =
      call.work.maintainsLeases
      ? windows[group].waitingRenewals.append(ref) : windows[group].waiting.append(ref)
    if isQueued { return .wait(.waitingForSession) }
    return .refuse(
      .resourceExhausted, .overloaded,
      "client overloaded: \(ClientLimits.waitingMutations) writes are queued for "
        + "\(CallDiagnosis.name(ofGroup: group)); wait for some to finish, then retry")
  }

  private mutating func nextTicket(in group: Int) -> SessionTicket {
    let ordinal = windows[group].open(nextSequence)
    defer { nextSequence += 1 }
    return SessionTicket(
      client: windows[group].client, sequence: nextSequence, group: group, ordinal: ordinal)
  }

  /// Removes a finished mutation from its group's window of in-flight mutations, and resumes the
  /// queued mutations that then fit into the window.
  mutating func release(_ ticket: SessionTicket, appliedAt: Instant?, _ calls: inout CallTable) {
    let group = ticket.group
    if let appliedAt { windows[group].appliedAt = appliedAt }
    windows[group].close(ticket.ordinal)
    while !windows[group].isFull,
      let call = windows[group].waitingRenewals.popFirst() ?? windows[group].waiting.popFirst()
    {
      guard calls.isLive(call, in: .waitingForSession) else { continue }
      calls[call.slot].ticket = nextTicket(in: group)
      extendWait(of: &calls[call.slot])
      calls.makeReady(call.slot)
    }
  }

  /// While the group applies the mutations before a queued one, the group is busy and not down. The
  /// queued call's timeout then restarts, as far as its `timeoutIfBusy` allows.
  func extendWait(of call: inout Call) {
    guard call.options.timeoutIfBusy != nil, case .group(let group) = call.route else { return }
    call.extendDeadline(to: windows[group].appliedAt + call.options.timeout)
  }

  /// Returns the deduplication header to send with a mutation: its client ID, its sequence number
  /// and the lowest unacknowledged sequence number of its group.
  func stamp(_ ticket: SessionTicket) -> SessionStamp {
    SessionStamp(
      client: ticket.client, sequence: ticket.sequence,
      lowestUnacknowledged: windows[ticket.group].lowestUnacknowledged ?? ticket.sequence)
  }

  /// Gives a mutation a new client ID, after its Raft group has refused the old one. The ID is
  /// created with the timestamp `time`, unless an earlier refusal has already replaced it.
  mutating func renew(_ call: inout Call, createdAt time: UInt64) -> CallStep {
    guard let ticket = call.ticket else { preconditionFailure("a \(call.work.name) has no ticket") }
    if ticket.client == windows[ticket.group].client {
      windows[ticket.group].renew(as: ClientID(createdMilliseconds: time, random: random.next()))
    }
    call.ticket?.client = windows[ticket.group].client
    // One new client ID normally suffices, so retry immediately the first time. Repeated refusals
    // mean that many clients are arriving at once, so back off.
    return call.renewals == 1 ? .proceed : .backOffBriefly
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

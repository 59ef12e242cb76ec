internal import KVBase
internal import KVRaft
internal import KVState

/// The snapshots that a leader sends to followers of its group, one for each follower.
///
/// The follower asks for chunk after chunk by its place, and one chunk is on its way at a time. A
/// stale or repeated one is recognised by its number and transfer; where no answer comes, the image
/// is offered again, and the follower says where it is. A transfer is: opening (the image is being
/// opened), offered (the follower has not said where to go on), sending (chunk after chunk is read
/// and sent). It ends when the follower says so.
///
/// **Across terms.** When this replica no longer leads in the term of a transfer, or nothing has
/// been heard from the follower for `silenceLimit`, it is paused: nothing is sent, and for
/// `pauseLimit` the image stays open, and with it the log that follows it. Where the core asks for
/// a snapshot for the same follower by then, in whatever term, the same image is offered again, and
/// the follower says how much of it it holds. An image is committed state, so it does not depend on
/// who leads.
struct SnapshotSenders: Sendable {
  private enum Phase: Sendable, Hashable {
    case opening
    case offered
    case sending
  }

  private struct Transfer: Sendable {
    let id: TransferID
    let to: ReplicaID
    /// The one in which it was last offered.
    var term: Term
    var phase = Phase.opening
    var index = LogIndex.zero
    var snapshotTerm = Term.zero
    var reading = SnapshotReading()
    var lastHeard: Instant
    var lastSent: Instant
    /// The chunk waits for the next tick's budget.
    var isDelayed = false
    /// So does the next read, after a chunk of so many bytes that was read and not sent.
    var delayedRead: (cursor: Bytes, after: Int)?
    var pausedAt: Instant?
  }

  /// What a follower was sent is to be counted by the core: up to this index, or not at all.
  struct Ended: Sendable {
    var to: ReplicaID
    var index: LogIndex?
  }

  /// An offer or a chunk has no answer for this long: the image is offered again.
  private static let resendInterval = TimeAmount.milliseconds(500)
  private static let silenceLimit = TimeAmount.seconds(10)
  static let pauseLimit = TimeAmount.seconds(30)

  private var transfers: [Transfer] = []

  var isEmpty: Bool { transfers.isEmpty }
  var ids: [TransferID] { transfers.map(\.id) }
  /// What is on its way to a follower, or paused; the entries after it are needed when it has
  /// arrived.
  var lowestIndexOnItsWay: LogIndex? {
    transfers.filter { $0.phase != .opening }.map(\.index).min()
  }

  func isSending(to follower: ReplicaID) -> Bool {
    transfers.contains { $0.to == follower && $0.pausedAt == nil }
  }

  /// Only while no transfer to the follower is there.
  mutating func begin(_ id: TransferID, to follower: ReplicaID, term: Term, now: Instant) {
    transfers.append(
      Transfer(id: id, to: follower, term: term, lastHeard: now, lastSent: now))
  }

  /// Goes on with a paused transfer to the follower. False where there is none, or its image ends
  /// before `base`, where the log begins: then it is released.
  mutating func resume(
    to follower: ReplicaID, term: Term, base: LogIndex, from own: ReplicaIdentity, now: Instant,
    _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) -> Bool {
    guard let at = transfers.firstIndex(where: { $0.to == follower }) else { return false }
    let isOpening = transfers[at].phase == .opening
    guard isOpening || transfers[at].index >= base else {
      _ = end(at, succeeded: false, &context, &outputs)
      return false
    }
    context.snapshots.resumed(transfers[at].id)
    transfers[at].pausedAt = nil
    transfers[at].term = term
    transfers[at].lastHeard = now
    if !isOpening { offer(at, from: own, now: now, &context, &outputs) }
    return true
  }

  /// The image is open. False where the transfer has ended meanwhile.
  mutating func opened(
    _ id: TransferID, _ status: GroupStatus, from own: ReplicaIdentity, now: Instant,
    _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) -> Bool {
    guard let at = transfers.firstIndex(where: { $0.id == id }) else { return false }
    transfers[at].phase = .offered
    transfers[at].index = status.appliedIndex
    transfers[at].snapshotTerm = status.appliedTerm
    if transfers[at].pausedAt == nil { offer(at, from: own, now: now, &context, &outputs) }
    return true
  }

  private mutating func offer(
    _ at: Int, from own: ReplicaIdentity, now: Instant, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) {
    transfers[at].phase = .offered
    transfers[at].lastSent = now
    let transfer = transfers[at]
    context.send(
      .snapshot(
        .offer(
          transfer: transfer.id.rawValue, index: transfer.index, term: transfer.snapshotTerm)),
      term: transfer.term, from: own, to: transfer.to, &outputs)
  }

  /// The follower asks for the chunk at `place`.
  mutating func requested(
    _ id: UInt64, _ place: SnapshotPlace, by follower: ReplicaID, from own: ReplicaIdentity,
    now: Instant, _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    guard let at = find(id, follower), transfers[at].pausedAt == nil else { return }
    transfers[at].lastHeard = now
    let isFirst = transfers[at].phase == .offered
    transfers[at].phase = .sending
    #if PlantedFaults
      transfers[at].reading.ignoresDigest = context.mixesSnapshots
    #endif
    let step =
      isFirst
      ? transfers[at].reading.begin(at: place) : transfers[at].reading.request(place)
    carryOut(step, at, from: own, now: now, &context, &outputs)
  }

  /// A chunk was read.
  mutating func read(
    _ id: TransferID, _ bytes: Bytes, next: Bytes?, from own: ReplicaIdentity, now: Instant,
    _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    guard let at = transfers.firstIndex(where: { $0.id == id }) else { return }
    let step = transfers[at].reading.read(bytes, next: next)
    // The chunk was read only to come to the next; an image may have thousands of them.
    if case .read(let cursor) = step, !context.snapshots.spends(bytes.count) {
      transfers[at].delayedRead = (cursor, bytes.count)
      return
    }
    carryOut(step, at, from: own, now: now, &context, &outputs)
  }

  private mutating func carryOut(
    _ step: SnapshotReading.Step, _ at: Int, from own: ReplicaIdentity, now: Instant,
    _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    switch step {
    case .none: return
    case .read(let cursor):
      outputs.snapshots.append(
        .read(transfers[at].id, cursor: cursor, maxBytes: Limits.snapshotChunkBytes))
    case .send(let chunk): send(chunk, at, from: own, now: now, &context, &outputs)
    }
  }

  /// Sends a chunk, where this tick's budget allows; else `tick` does so later.
  private mutating func send(
    _ chunk: SnapshotReading.Chunk, _ at: Int, from own: ReplicaIdentity, now: Instant,
    _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    guard transfers[at].phase == .sending, transfers[at].pausedAt == nil else { return }
    transfers[at].isDelayed = !context.snapshots.spends(chunk.bytes.count)
    guard !transfers[at].isDelayed else { return }
    transfers[at].lastSent = now
    let transfer = transfers[at]
    context.send(
      .snapshot(
        .chunk(
          transfer: transfer.id.rawValue, sequence: chunk.place.sequence, isLast: chunk.isLast,
          bytes: chunk.bytes)), term: transfer.term, from: own, to: transfer.to, &outputs)
  }

  /// The follower has installed it, or gave up.
  mutating func concluded(
    _ id: UInt64, succeeded: Bool, by follower: ReplicaID, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) -> Ended? {
    guard let at = find(id, follower) else { return nil }
    return end(at, succeeded: succeeded, &context, &outputs)
  }

  /// Pauses what was begun in another term than the one in which this replica leads; `nil`: it does
  /// not lead.
  mutating func leads(
    in term: Term?, now: Instant, _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    for at in transfers.indices.reversed()
    where transfers[at].pausedAt == nil && transfers[at].term != term {
      pause(at, now: now, &context, &outputs)
    }
  }

  /// Sends again what has no answer, pauses what can't go on, and releases what was paused for too
  /// long. Answers to whom nothing is sent any more.
  mutating func tick(
    from own: ReplicaIdentity, now: Instant, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs
  ) -> [ReplicaID] {
    var silent: [ReplicaID] = []
    for at in transfers.indices.reversed() {
      if let pausedAt = transfers[at].pausedAt {
        if now - pausedAt > Self.pauseLimit {
          _ = end(at, succeeded: false, &context, &outputs)
        }
        continue
      }
      if now - transfers[at].lastHeard > Self.silenceLimit {
        silent.append(transfers[at].to)
        pause(at, now: now, &context, &outputs)
        continue
      }
      if let (cursor, bytes) = transfers[at].delayedRead, context.snapshots.spends(bytes) {
        transfers[at].delayedRead = nil
        carryOut(.read(cursor: cursor), at, from: own, now: now, &context, &outputs)
      }
      if transfers[at].isDelayed, let chunk = transfers[at].reading.wantedChunk {
        send(chunk, at, from: own, now: now, &context, &outputs)
      } else if transfers[at].phase != .opening,
        now - transfers[at].lastSent > Self.resendInterval
      {
        // Something was lost, or the image is still being read up to the place that was asked for.
        // The follower knows where it is, also where it has begun anew.
        offer(at, from: own, now: now, &context, &outputs)
      }
    }
    return silent
  }

  private mutating func pause(
    _ at: Int, now: Instant, _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) {
    guard context.snapshots.pauses(transfers[at].id) else {
      _ = end(at, succeeded: false, &context, &outputs)
      return
    }
    transfers[at].pausedAt = now
    transfers[at].isDelayed = false
  }

  private mutating func end(
    _ at: Int, succeeded: Bool, _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) -> Ended {
    let transfer = transfers.remove(at: at)
    outputs.snapshots.append(.close(transfer.id))
    context.snapshots.closed(transfer.id)
    return Ended(to: transfer.to, index: succeeded ? transfer.index : nil)
  }

  private func find(_ id: UInt64, _ follower: ReplicaID) -> Int? {
    transfers.firstIndex {
      $0.id.rawValue == id && $0.to == follower && $0.phase != .opening
    }
  }
}

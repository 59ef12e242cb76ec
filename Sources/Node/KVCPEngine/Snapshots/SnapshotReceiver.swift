internal import KVBase
internal import KVNodeContract
internal import KVRaft
internal import KVState

/// The state of the snapshot that a replica is receiving, if any.
///
/// The snapshot is written into a new generation (a separate, numbered copy of the group's state).
/// The phases are `beginning` (the generation is being created), `receiving` (waiting for chunk
/// `next`), `installing` (a chunk is being written), `finishing` (the new state is being made
/// durable) and `resetting` (the log record that switches to the new state is being written).
/// Before `resetting`, the install can be abandoned without changing the replica, for example if
/// another snapshot is offered or the sender falls silent. From `resetting` on, the install always
/// completes, and messages about the old log must not reach the Raft core.
///
/// **Resuming.** Received data is kept for `keepLimit` after the last message from the sender. An
/// offer of a snapshot that ends at the same entry resumes the transfer, regardless of its sender
/// and term. The receiver reports the position at which its data ends. The sender continues from
/// there, or from the beginning if its digest at that position differs.
///
/// **Two snapshots never mix, even if they end at the same entry.** A group's state is a function
/// of its entries, so such snapshots should hold the same records, and this type compares only the
/// last entry's index and term. Safety does not depend on that assumption. Each chunk carries a
/// digest of all bytes before it, and is written only if that digest matches the data installed so
/// far (`Installation.accept`). So the sender's snapshot must start with the installed bytes,
/// whichever node sent them.
struct SnapshotReceiver: Sendable {
  private enum Phase: Sendable, Hashable {
    case beginning
    case receiving
    case installing(isLast: Bool)
    case finishing
    case resetting
  }

  private struct Incoming: Sendable {
    let id: TransferID
    /// The offer from the leader that is currently sending the snapshot.
    var offer: Offer
    var generation: Generation
    var phase = Phase.beginning
    /// The position at which the installed data ends and the next chunk starts.
    var next = SnapshotPosition.start
    /// Whether the current transfer resumes an earlier one and has not yet installed a chunk.
    var isResuming = false
    /// The chunk that is being installed.
    var installing = Bytes()
    /// Chunks that have arrived before their request. `keepIfEarly` limits their number.
    var early: [Chunk] = []
    var status: GroupStatus?
    var lastContact: Instant
  }

  /// A leader's offer of a snapshot.
  struct Offer: Sendable, Hashable {
    /// The sender's ID for the transfer.
    var remote: UInt64
    var from: ReplicaID
    var term: Term
    var index: LogIndex
    var snapshotTerm: Term
  }

  struct Chunk: Sendable {
    /// The sender's ID for the transfer.
    var remote: UInt64
    var sequence: UInt64
    var isLast: Bool
    var bytes: Bytes
  }

  enum OfferAction: Sendable {
    /// Ignore the offer, because this snapshot or another one is being written.
    case none
    /// Request the next chunk again, because the sender has repeated its offer.
    case requestNext
    /// Ask the Raft core whether the snapshot is needed.
    case forwardToCore
  }

  private static let keepLimit = TimeAmount.seconds(60)
  /// Another sender may replace one that has been silent for this long.
  private static let silenceLimit: TimeAmount = .seconds(3)

  private let group: GroupID
  private var incoming: Incoming?
  /// How long a chunk may be in flight, which does not count as silence.
  var networkDelay: TimeAmount = .zero
  /// The highest number given to a copy of this replica's state, even to a half-installed snapshot.
  private(set) var highestGeneration: Generation

  init(group: GroupID, generation: Generation) {
    self.group = group
    highestGeneration = generation
  }

  var isResetting: Bool { incoming?.phase == .resetting }
  var isReceiving: Bool { incoming?.phase != nil }
  func isReceiving(_ id: TransferID) -> Bool { incoming?.id == id }

  /// The offer of the transfer in progress, unless its sender has fallen silent.
  func activeOffer(now: Instant) -> Offer? {
    guard let incoming,
      incoming.phase != .receiving || now - incoming.lastContact < Self.silenceLimit + networkDelay
    else { return nil }
    return incoming.offer
  }

  // MARK: Messages from the sender

  mutating func offered(_ offer: Offer, now: Instant) -> OfferAction {
    guard let present = incoming else { return .forwardToCore }
    guard present.phase == .receiving else { return .none }
    guard present.offer == offer else { return .forwardToCore }
    incoming?.lastContact = now
    return .requestNext
  }

  /// Resumes from the data already received, after the Raft core has accepted the offer. Returns
  /// false if there is no data from the same snapshot.
  mutating func resume(_ offer: Offer, now: Instant) -> Bool {
    guard let present = incoming, present.phase == .receiving else { return false }
    var taken = offer
    if StateFault.snapshotsMixed.isPlanted {
      taken.index = present.offer.index
      taken.snapshotTerm = present.offer.snapshotTerm
    }
    guard present.offer.index == taken.index, present.offer.snapshotTerm == taken.snapshotTerm
    else { return false }
    incoming?.offer = taken
    incoming?.isResuming = true
    incoming?.early = []
    incoming?.lastContact = now
    return true
  }

  /// Starts to install a snapshot into a new, empty copy of the group's state. Called after the
  /// Raft core has accepted the offer.
  mutating func begin(
    _ offer: Offer, _ id: TransferID, now: Instant, _ outputs: inout NodeOutputs
  ) {
    highestGeneration = highestGeneration.next
    incoming = Incoming(id: id, offer: offer, generation: highestGeneration, lastContact: now)
    outputs.snapshots.append(.beginInstall(id, group, highestGeneration))
  }

  /// Keeps a chunk that the sender has sent ahead, and returns whether it was one. `isRequested` is
  /// false while the rate limit delays the request for the next chunk.
  mutating func keepIfEarly(_ chunk: Chunk, from sender: ReplicaID, isRequested: Bool) -> Bool {
    guard let present = incoming, present.offer.remote == chunk.remote,
      present.offer.from == sender, chunk.sequence >= present.next.sequence
    else { return false }
    let distance: UInt64 = chunk.sequence - present.next.sequence
    guard distance > 0 || !isRequested && present.phase == .receiving,
      distance <= UInt64(CPLimits.snapshotChunksAhead + 1)
    else { return false }
    incoming?.early.removeAll {
      $0.sequence == chunk.sequence || $0.sequence < present.next.sequence
    }
    incoming?.early.append(chunk)
    return true
  }

  /// Removes and returns the awaited chunk, if it has arrived early.
  mutating func takeEarlyChunk() -> Chunk? {
    guard let next = incoming?.next.sequence,
      let at = incoming?.early.firstIndex(where: { $0.sequence == next })
    else { return nil }
    return incoming?.early.remove(at: at)
  }

  /// How to handle a received chunk.
  enum ChunkAction: Sendable {
    /// The chunk belongs to no transfer that this replica knows.
    case unknownTransfer
    /// Ignore the chunk.
    case none
    /// Pass the offer to the Raft core again, so that the chunk counts as contact with the leader
    /// even if no other messages arrive.
    case confirm(Offer)
  }

  mutating func receivedChunk(
    _ remote: UInt64, from: ReplicaID, isUnderPressure: Bool, now: Instant
  ) -> ChunkAction {
    guard let present = incoming, present.offer.remote == remote, present.offer.from == from else {
      return .unknownTransfer
    }
    // Ignore the chunk while the state store is under pressure. It will be sent again later.
    guard present.phase == .receiving, !isUnderPressure else { return .none }
    incoming?.lastContact = now
    return .confirm(present.offer)
  }

  /// Installs a chunk, after the Raft core has confirmed that the snapshot is still needed. If a
  /// resumed transfer starts over at chunk 0, restarts the install instead. Returns false for any
  /// other unexpected chunk; the caller then requests the expected one.
  mutating func install(_ chunk: Chunk, now: Instant, _ outputs: inout NodeOutputs) -> Bool {
    guard let present = incoming else { return false }
    if present.isResuming, chunk.sequence == 0, present.next != .start {
      // The sender's snapshot does not start with the data received so far, so start over.
      begin(present.offer, present.id, now: now, &outputs)
      return true
    }
    guard chunk.sequence == present.next.sequence else { return false }
    incoming?.isResuming = false
    incoming?.installing = chunk.bytes
    incoming?.phase = .installing(isLast: chunk.isLast)
    outputs.snapshots.append(.installChunk(present.id, group, present.generation, chunk.bytes))
    return true
  }

  /// The request for the next chunk and its recipient; `nil` unless a chunk is awaited.
  var nextRequest: (to: ReplicaID, message: SnapshotMessage)? {
    guard let incoming, incoming.phase == .receiving else { return nil }
    return (incoming.offer.from, .request(transfer: incoming.offer.remote, incoming.next))
  }

  // MARK: Install steps

  /// Handles an install step that succeeded. Returns true if the next chunk should be requested.
  mutating func stepDone(_ outputs: inout NodeOutputs) -> Bool {
    guard let present = incoming else { return false }
    switch present.phase {
    case .beginning:
      incoming?.phase = .receiving
      return true
    case .installing(let isLast):
      incoming?.next = present.next.after(present.installing)
      incoming?.installing = Bytes()
      incoming?.phase = isLast ? .finishing : .receiving
      guard isLast else { return true }
      outputs.snapshots.append(.finishInstall(present.id, group, present.generation))
      return false
    case .receiving, .finishing, .resetting: return false
    }
  }

  /// Returns whether the installed state ends at the index that was offered.
  func matches(_ status: GroupStatus) -> Bool { incoming?.offer.index == status.appliedIndex }

  /// Marks the install as irreversible, just before writing the log record that switches the
  /// replica to the installed state. Returns the number (generation) of that state.
  mutating func reset(to status: GroupStatus) -> Generation? {
    incoming?.phase = .resetting
    incoming?.status = status
    return incoming?.generation
  }

  /// Completes the install, once the log record that switches the replica to the snapshot is
  /// durable.
  mutating func finishReset() -> (status: GroupStatus, from: ReplicaID, done: SnapshotMessage)? {
    guard let present = incoming, let status = present.status else { return nil }
    incoming = nil
    return (status, present.offer.from, .done(transfer: present.offer.remote, succeeded: true))
  }

  /// Abandons the install and discards the received data, leaving the replica unchanged. Returns
  /// the message for the sender.
  mutating func abandon(_ outputs: inout NodeOutputs) -> (to: ReplicaID, message: SnapshotMessage)?
  {
    guard let present = incoming else { return nil }
    incoming = nil
    outputs.snapshots.append(.abandonInstall(group, present.generation))
    return (present.offer.from, .done(transfer: present.offer.remote, succeeded: false))
  }

  mutating func tick(now: Instant, _ outputs: inout NodeOutputs) {
    guard let incoming, incoming.phase == .receiving,
      now - incoming.lastContact > Self.keepLimit + networkDelay
    else { return }
    // The sender is gone, so do not send the failure message that `abandon` returns.
    _ = abandon(&outputs)
  }
}

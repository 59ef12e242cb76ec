internal import KVBase
internal import KVRaft
internal import KVState

/// The snapshot that a replica receives, if any.
///
/// It is: beginning (a new generation is being made), receiving (waiting for chunk `next`),
/// installing (a chunk is being written), finishing (the installation is being made durable),
/// resetting (the log record that makes it the replica's state is being written). Until it is
/// resetting, another offer or a silent sender ends it and nothing has changed; from then on
/// messages for the old log must not reach the core, and it always completes.
///
/// **Across transfers.** What was received is kept for `keepLimit` after the sender was last heard.
/// An offer of an image that ends at the same entry, by whomever and in whatever term, takes it up:
/// the sender is told the place where it ends, and sends from there on or, where its image has
/// another digest at that place, from the begin.
///
/// **Two images never mix.** A group's state is a function of its entries, so images that end at
/// the same entry hold the same records; that much is compared here. It is not relied on: a chunk
/// is written only where it says that the digest before it is the one up to which this installation
/// has come (`Installation.accept`). The digest is chained over all bytes from the first chunk on,
/// so the sender's image began with the bytes that are here, whoever sent those.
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
    /// Of the transfer that brings it at present.
    var offer: Offer
    var generation: Generation
    var phase = Phase.beginning
    /// Where what is here ends, and the next chunk begins.
    var next = SnapshotPlace.start
    /// The present transfer has not yet gone on from what an earlier one brought.
    var isTakenUp = false
    /// The chunk that is being installed.
    var installing = Bytes()
    var status: GroupStatus?
    var lastHeard: Instant
  }

  /// What a leader of a term offers.
  struct Offer: Sendable, Hashable {
    /// The sender's id of the transfer.
    var remote: UInt64
    var from: ReplicaID
    var term: Term
    var index: LogIndex
    var snapshotTerm: Term
  }

  enum OfferAnswer: Sendable {
    /// It is being received already, or another one is: nothing is to be done.
    case none
    /// Ask for the chunk that comes next: the answer to the first offer was lost.
    case requestNext
    /// The core is to say whether it is wanted.
    case askCore
  }

  private static let keepLimit = TimeAmount.seconds(60)

  private var incoming: Incoming?
  /// The highest generation ever begun here, finished or not.
  private(set) var highestGeneration: Generation

  init(generation: Generation) { highestGeneration = generation }

  var isResetting: Bool { incoming?.phase == .resetting }
  var isReceiving: Bool { incoming != nil }
  func isReceiving(_ id: TransferID) -> Bool { incoming?.id == id }

  // MARK: Messages of the sender

  mutating func offered(_ offer: Offer, now: Instant) -> OfferAnswer {
    guard let present = incoming else { return .askCore }
    guard present.phase == .receiving else { return .none }
    guard present.offer == offer else { return .askCore }
    incoming?.lastHeard = now
    return .requestNext
  }

  /// The core wants it: goes on with what is here of that image. False where there is none of it.
  mutating func takeUp(_ offer: Offer, mixing: Bool, now: Instant) -> Bool {
    guard let present = incoming, present.phase == .receiving else { return false }
    var taken = offer
    if mixing {
      taken.index = present.offer.index
      taken.snapshotTerm = present.offer.snapshotTerm
    }
    guard present.offer.index == taken.index, present.offer.snapshotTerm == taken.snapshotTerm
    else { return false }
    incoming?.offer = taken
    incoming?.isTakenUp = true
    incoming?.lastHeard = now
    return true
  }

  /// The core wants it: begins a new generation.
  mutating func begin(
    _ offer: Offer, _ id: TransferID, group: GroupID, now: Instant, _ outputs: inout NodeOutputs
  ) {
    highestGeneration = highestGeneration.next
    incoming = Incoming(id: id, offer: offer, generation: highestGeneration, lastHeard: now)
    outputs.snapshots.append(.beginInstall(id, group, highestGeneration))
  }

  /// What the core is to be told again with every chunk: word from the leader, even while nothing
  /// else comes from it. `nil`: this transfer is not known here, or nothing is to be done now.
  enum ChunkAnswer: Sendable {
    case unknownTransfer
    case none
    case confirm(Offer)
  }

  mutating func receivedChunk(
    _ remote: UInt64, from: ReplicaID, isUnderPressure: Bool, now: Instant
  ) -> ChunkAnswer {
    guard let present = incoming, present.offer.remote == remote, present.offer.from == from else {
      return .unknownTransfer
    }
    // A store that must catch up first takes no more: the chunk is sent again later.
    guard present.phase == .receiving, !isUnderPressure else { return .none }
    incoming?.lastHeard = now
    return .confirm(present.offer)
  }

  /// The core still wants the snapshot: installs the chunk. False where it is not the next one, so
  /// that the next one is to be asked for.
  mutating func install(
    _ sequence: UInt64, isLast: Bool, _ bytes: Bytes, group: GroupID, now: Instant,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    guard let present = incoming else { return false }
    if present.isTakenUp, sequence == 0, present.next != .start {
      // The sender's image does not begin with what is here.
      begin(present.offer, present.id, group: group, now: now, &outputs)
      return true
    }
    guard sequence == present.next.sequence else { return false }
    incoming?.isTakenUp = false
    incoming?.installing = bytes
    incoming?.phase = .installing(isLast: isLast)
    outputs.snapshots.append(.installChunk(present.id, group, present.generation, bytes))
    return true
  }

  /// To whom the next chunk's number is to be sent.
  var nextRequest: (to: ReplicaID, message: SnapshotMessage)? {
    guard let incoming, incoming.phase == .receiving else { return nil }
    return (incoming.offer.from, .request(transfer: incoming.offer.remote, incoming.next))
  }

  // MARK: Steps of the installation

  /// A step is done without a problem. True where the next chunk is to be asked for.
  mutating func stepDone(group: GroupID, _ outputs: inout NodeOutputs) -> Bool {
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

  /// Whether what was installed is what was offered.
  func matches(_ status: GroupStatus) -> Bool { incoming?.offer.index == status.appliedIndex }

  /// The log record that switches to the new generation is about to be written.
  mutating func reset(to status: GroupStatus) -> Generation? {
    incoming?.phase = .resetting
    incoming?.status = status
    return incoming?.generation
  }

  /// That record is durable: the replica is what the snapshot says.
  mutating func finishReset() -> (status: GroupStatus, from: ReplicaID, done: SnapshotMessage)? {
    guard let present = incoming, let status = present.status else { return nil }
    incoming = nil
    return (status, present.offer.from, .done(transfer: present.offer.remote, succeeded: true))
  }

  /// Ends it with nothing changed, and nothing left of it: what to tell the sender.
  mutating func abandon(
    group: GroupID, _ outputs: inout NodeOutputs
  ) -> (to: ReplicaID, message: SnapshotMessage)? {
    guard let present = incoming else { return nil }
    incoming = nil
    outputs.snapshots.append(.abandonInstall(group, present.generation))
    return (present.offer.from, .done(transfer: present.offer.remote, succeeded: false))
  }

  mutating func tick(group: GroupID, now: Instant, _ outputs: inout NodeOutputs) {
    guard let incoming, incoming.phase == .receiving,
      now - incoming.lastHeard > Self.keepLimit
    else { return }
    // Its sender has gone.
    _ = abandon(group: group, &outputs)
  }
}

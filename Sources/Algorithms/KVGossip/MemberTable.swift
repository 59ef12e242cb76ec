package import KVBase

/// A member as recorded in the cluster map and in this node's configuration.
package struct GossipMember: Hashable, Sendable {
  package var node: NodeID
  /// The member's data directory ID. Zero if it is not known yet, in which case any ID is accepted.
  package var directoryID: UInt64
  package var address: String
  /// Whether the operator configured the address. If so, the member's advertised address is
  /// ignored.
  package var isAddressFixed: Bool
  /// The member's address from this node's startup configuration, or empty if there is none. Unless
  /// `isAddressFixed` is set, datagrams also go to this address while the member is unknown or
  /// down.
  package var seed: String

  package init(
    node: NodeID, directoryID: UInt64, address: String, isAddressFixed: Bool = false,
    seed: String = ""
  ) {
    self.node = node
    self.directoryID = directoryID
    self.address = address
    self.isAddressFixed = isAddressFixed
    self.seed = seed
  }
}

/// The latest known state of every other member. The list of members comes only from the cluster
/// map (`set`).
struct MemberTable: Sendable {
  struct Member: Sendable {
    enum State: Sendable {
      case unknown, up
      case suspect(Suspicion)
      case down(by: NodeID)

      var rank: UInt8 {
        switch self {
        case .unknown: 0
        case .up: 1
        case .suspect: 2
        case .down: 3
        }
      }
    }

    var configured: GossipMember
    /// The member's data directory ID, or zero if it is not known yet. An ID from the member itself
    /// replaces one learned by gossip. The liveness state applies only to that data directory.
    var observedDirectoryID: UInt64 = 0
    var incarnation: UInt64 = 0
    /// The address that the member advertises, or empty if none has been received. A later change
    /// of the configured address overwrites it.
    var announcedAddress = ""
    var software = ""
    var state = State.unknown
    var since: Instant
    var vitals = GossipMessage.Vitals()
    /// How far the member's clock is ahead of this node's. `nil` until the member has responded
    /// directly to one of this node's own probes.
    var clockAheadMilliseconds: Int64?
    var roundTrip = TimeAmount.zero
    /// Number of probes acknowledged over TCP since the last one acknowledged by datagram.
    var acksByLink = 0

    var node: NodeID { configured.node }
    var directoryID: UInt64 {
      configured.directoryID != 0 ? configured.directoryID : observedDirectoryID
    }
    var address: String {
      configured.isAddressFixed || announcedAddress.isEmpty ? configured.address : announcedAddress
    }

    /// Returns the addresses to send to. Unless the address is fixed, datagrams also go to the seed
    /// address while the member is unknown or down.
    func addresses(for transport: GossipOutputs.Transport) -> [String] {
      let isFound = liveness == .up || liveness == .suspect
      let triesSeed =
        !isFound && !configured.isAddressFixed && transport == .datagram && !configured.seed.isEmpty
      return triesSeed && configured.seed != address ? [address, configured.seed] : [address]
    }

    var liveness: Liveness {
      switch state {
      case .unknown: .unknown
      case .up: .up
      case .suspect: .suspect
      case .down(let by): by == node ? .stopped : .down
      }
    }

    /// Whether datagrams to or from the member are being lost. It takes several consecutive losses
    /// to conclude that, because any network drops a few datagrams.
    var losesDatagrams: Bool { acksByLink >= 5 }
    var isDown: Bool { if case .down = state { true } else { false } }

    /// The "suspect" or "down" update that the member needs to refute, if any.
    var accusation: MemberUpdate? {
      switch state {
      case .suspect, .down: update
      case .unknown, .up: nil
      }
    }

    /// The update that describes this member to others. `nil` if its state is unknown, or if it is
    /// up but has not advertised an address.
    var update: MemberUpdate? {
      let claim: MemberUpdate.Claim
      switch state {
      case .unknown: return nil
      case .up:
        guard !announcedAddress.isEmpty else { return nil }
        claim = .up(address: announcedAddress, software: software)
      case .suspect(let suspicion): claim = .suspect(by: suspicion.sources)
      case .down(let by): claim = .down(by: by)
      }
      return MemberUpdate(
        node: node, directoryID: directoryID, incarnation: incarnation, claim: claim)
    }
  }

  enum Outcome {
    /// The update is outdated, already known or rejected.
    case known
    /// The update changed the table and must be gossiped to other members.
    case changed
  }

  var settings: GossipSettings
  /// Sorted by node ID.
  private(set) var members: [Member] = []
  /// Used only for lookups, never iterated.
  private var positions: [NodeID: Int] = [:]
  /// Indexes in `members` of the suspected members.
  private var suspects: [Int] = []

  init(_ settings: GossipSettings) { self.settings = settings }

  var hasUnknown: Bool { members.contains { $0.liveness == .unknown } }
  func position(of node: NodeID) -> Int? { positions[node] }

  mutating func set(_ given: [GossipMember], now: Instant) {
    let sorted = given.sorted { $0.node < $1.node }
    guard sorted != members.map(\.configured) else { return }
    members = sorted.map { given in
      guard let at = positions[given.node] else { return Member(configured: given, since: now) }
      var member = members[at]
      guard member.observedDirectoryID == 0 || member.observedDirectoryID == given.directoryID
      else {
        return Member(configured: given, since: now)
      }
      // The cluster map has a new address for the member, which replaces the advertised one.
      if member.configured.address != given.address, !member.announcedAddress.isEmpty {
        member.announcedAddress = given.address
      }
      member.configured = given
      return member
    }
    positions = [:]
    for at in members.indices { positions[members[at].node] = at }
    suspects = members.indices.filter {
      if case .suspect = members[$0].state { true } else { false }
    }
  }

  /// Returns the member's index, or `nil` if the cluster map lacks the node or names a different
  /// data directory ID for it.
  func knows(_ node: NodeID, directoryID: UInt64) -> Int? {
    guard let at = positions[node] else { return nil }
    let known = members[at].configured.directoryID
    return known == 0 || known == directoryID ? at : nil
  }

  /// Records the data directory ID from a member's message. Any ID is accepted until the cluster
  /// map names one. If the ID changes, the state of the previous directory is discarded.
  private mutating func note(_ directoryID: UInt64, _ at: Int, now: Instant) {
    guard directoryID != 0, members[at].observedDirectoryID != directoryID else { return }
    if members[at].observedDirectoryID != 0 {
      enter(.unknown, at, now: now)
      members[at] = Member(configured: members[at].configured, since: now)
    }
    members[at].observedDirectoryID = directoryID
  }

  /// Applies an update by the rules of SWIM §4.2: the higher incarnation number wins, and for equal
  /// numbers the more severe claim wins.
  mutating func apply(_ update: MemberUpdate, now: Instant) -> Outcome {
    guard let at = knows(update.node, directoryID: update.directoryID) else { return .known }
    if members[at].observedDirectoryID == 0 { members[at].observedDirectoryID = update.directoryID }
    // If the cluster map has no data directory ID, trust the one last received from the member
    // rather than an ID that other members remember.
    guard members[at].observedDirectoryID == update.directoryID || update.directoryID == 0 else {
      return .known
    }
    let member = members[at]
    guard
      member.incarnation == 0
        || update.incarnation < member.incarnation + GossipLimits.incarnationJump
    else { return .known }
    guard update.incarnation >= member.incarnation else { return .known }
    if update.incarnation == member.incarnation, update.claim.rank <= member.state.rank {
      guard case .suspect(let by) = update.claim, case .suspect(var suspicion) = member.state,
        suspicion.confirm(by: by)
      else { return .known }
      members[at].state = .suspect(suspicion)
      return .changed
    }
    members[at].incarnation = update.incarnation
    switch update.claim {
    case .up(let address, let software):
      members[at].announcedAddress = address
      members[at].software = software
      enter(.up, at, now: now)
    case .suspect(let by):
      let suspicion = Suspicion(by: by, members: members.count + 1, settings, now: now)
      enter(.suspect(suspicion), at, now: now)
    case .down(let by): enter(.down(by: by), at, now: now)
    }
    return .changed
  }

  private mutating func enter(_ state: Member.State, _ at: Int, now: Instant) {
    if members[at].state.rank != state.rank { members[at].since = now }
    if case .suspect = members[at].state { suspects.removeAll { $0 == at } }
    if case .suspect = state { suspects.append(at) }
    members[at].state = state
  }

  /// Records a message received directly from the member. This marks an unknown member as up. It
  /// does not clear a suspicion, unless the member's data directory ID has changed.
  mutating func recordContact(_ at: Int, directoryID: UInt64, now: Instant) {
    note(directoryID, at, now: now)
    if case .unknown = members[at].state { enter(.up, at, now: now) }
  }

  mutating func recordAck(
    _ at: Int, _ vitals: GossipMessage.Vitals, sent: Instant, isByLink: Bool, now: Now
  ) {
    members[at].vitals = vitals
    members[at].vitals.load = min(1000, vitals.load)
    members[at].roundTrip = now.instant - sent
    members[at].acksByLink = isByLink ? members[at].acksByLink + 1 : 0
    // Compare with the local clock at the midpoint of the round trip.
    let half = min(now.wallMilliseconds, members[at].roundTrip.milliseconds / 2)
    members[at].clockAheadMilliseconds =
      Int64(clamping: vitals.wallMilliseconds) - Int64(clamping: now.wallMilliseconds - half)
  }

  // MARK: Suspicions

  var nextSuspicionDeadline: Instant {
    var next = Instant.distantFuture
    for at in suspects {
      if case .suspect(let suspicion) = members[at].state {
        next = min(next, suspicion.deadline)
      }
    }
    return next
  }

  /// Returns the members whose suspicion has timed out without being refuted.
  func expiredSuspects(now: Instant) -> [NodeID] {
    suspects.compactMap {
      guard case .suspect(let suspicion) = members[$0].state, suspicion.deadline <= now
      else { return nil }
      return members[$0].node
    }
  }

  mutating func postponeSuspicions(by amount: TimeAmount) {
    for at in suspects {
      guard case .suspect(var suspicion) = members[at].state else { continue }
      suspicion.postpone(by: amount)
      members[at].state = .suspect(suspicion)
    }
  }

  // MARK: Random selection

  func randomDownMember(_ random: inout SeededRandom) -> NodeID? {
    let down = members.filter(\.isDown)
    return down.isEmpty ? nil : down[Int(random.below(UInt64(down.count)))].node
  }

  /// Returns the indexes of up to `count` distinct random members that are not down.
  func randomMembers(_ count: Int, without excluded: NodeID?, _ random: inout SeededRandom) -> [Int]
  {
    var chosen: [Int] = []
    guard !members.isEmpty else { return [] }
    // In a small cluster, try every member. In a large one, sample at random, which may find fewer
    // than `count` members if most are down.
    let start = Int(random.below(UInt64(members.count)))
    for attempt in 0..<max(members.count, 3 * count) where chosen.count < count {
      let at =
        members.count <= 3 * count
        ? (start + attempt) % members.count : Int(random.below(UInt64(members.count)))
      if members[at].isDown || members[at].node == excluded || chosen.contains(at) { continue }
      chosen.append(at)
    }
    return chosen
  }
}

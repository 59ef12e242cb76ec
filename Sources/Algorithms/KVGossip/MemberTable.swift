package import KVBase

/// A member as the cluster map has it.
package struct GossipMember: Hashable, Sendable {
  package var node: NodeID
  /// Of its data directory; 0: not met yet, and any will do.
  package var incarnation: UInt64
  package var address: String
  /// The address was given by hand: the member's own announcement does not change it.
  package var isAddressFixed: Bool
  /// Where the node was told at its start that the member is: it is tried, too, while the member is
  /// not found. Empty: it was told nothing.
  package var seed: String

  package init(
    node: NodeID, incarnation: UInt64, address: String, isAddressFixed: Bool = false,
    seed: String = ""
  ) {
    self.node = node
    self.incarnation = incarnation
    self.address = address
    self.isAddressFixed = isAddressFixed
    self.seed = seed
  }
}

/// The other members and what was last said of each. Who belongs to the cluster comes from the map
/// alone (`set`).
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

    var given: GossipMember
    /// Of the data directory that all of this is about; 0: nothing was heard.
    var heardIncarnation: UInt64 = 0
    var announcement: UInt64 = 0
    /// Where it says that it is; empty before it was heard.
    var announcedAddress = ""
    var software = ""
    var state = State.unknown
    var since: Instant
    var vitals = GossipMessage.Vitals()
    /// How far its clock is ahead of this node's; `nil`: not asked yet.
    var clockAheadMilliseconds: Int64?
    var roundTrip = TimeAmount.zero
    /// So often it has answered over its link, and not by a datagram since.
    var answersByLink = 0

    var node: NodeID { given.node }
    var incarnation: UInt64 {
      given.incarnation != 0 ? given.incarnation : heardIncarnation
    }
    var address: String {
      given.isAddressFixed || announcedAddress.isEmpty ? given.address : announcedAddress
    }

    /// Where to send: to its seed, too, while it is not found.
    func addresses(for transport: GossipOutputs.Transport) -> [String] {
      let isFound = liveness == .up || liveness == .suspect
      let triesSeed =
        !isFound && !given.isAddressFixed && transport == .datagram && !given.seed.isEmpty
      return triesSeed && given.seed != address ? [address, given.seed] : [address]
    }

    var liveness: Liveness {
      switch state {
      case .unknown: .unknown
      case .up: .up
      case .suspect: .suspect
      case .down(let by): by == node ? .stopped : .down
      }
    }

    /// A few may get lost on any network.
    var losesDatagrams: Bool { answersByLink >= 5 }
    var isDown: Bool { if case .down = state { true } else { false } }

    /// What others say that it has to refute.
    var accusation: MemberUpdate? {
      switch state {
      case .suspect, .down: update
      case .unknown, .up: nil
      }
    }

    /// What others are to know of it; `nil` where it is unknown.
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
        node: node, incarnation: incarnation, announcement: announcement, claim: claim)
    }
  }

  enum Outcome {
    /// Something older, or nothing new.
    case known
    /// To be passed on.
    case news
  }

  private let settings: GossipSettings
  /// In the order of their nodes.
  private(set) var members: [Member] = []
  /// For looking up only.
  private var positions: [NodeID: Int] = [:]
  /// Positions of the members that are suspected.
  private var suspects: [Int] = []

  init(_ settings: GossipSettings) { self.settings = settings }

  var hasUnknown: Bool { members.contains { $0.liveness == .unknown } }
  func position(of node: NodeID) -> Int? { positions[node] }

  mutating func set(_ given: [GossipMember], now: Instant) {
    let sorted = given.sorted { $0.node < $1.node }
    guard sorted != members.map(\.given) else { return }
    members = sorted.map { given in
      guard let at = positions[given.node] else { return Member(given: given, since: now) }
      var member = members[at]
      guard member.heardIncarnation == 0 || member.heardIncarnation == given.incarnation else {
        return Member(given: given, since: now)
      }
      // The map has followed the member to where it is now.
      if member.given.address != given.address, !member.announcedAddress.isEmpty {
        member.announcedAddress = given.address
      }
      member.given = given
      return member
    }
    positions = [:]
    for at in members.indices { positions[members[at].node] = at }
    suspects = members.indices.filter {
      if case .suspect = members[$0].state { true } else { false }
    }
  }

  /// Whether it comes from the member that the map names.
  func knows(_ node: NodeID, incarnation: UInt64) -> Int? {
    guard let at = positions[node] else { return nil }
    let known = members[at].given.incarnation
    return known == 0 || known == incarnation ? at : nil
  }

  /// Before the map names a member's data directory any will do; what was said of one is not true
  /// of the next.
  private mutating func note(_ incarnation: UInt64, _ at: Int, now: Instant) {
    guard incarnation != 0, members[at].heardIncarnation != incarnation else { return }
    if members[at].heardIncarnation != 0 {
      enter(.unknown, at, now: now)
      members[at] = Member(given: members[at].given, since: now)
    }
    members[at].heardIncarnation = incarnation
  }

  /// SWIM §4.2: a later announcement holds, and of one the graver claim.
  mutating func apply(_ update: MemberUpdate, now: Instant) -> Outcome {
    guard let at = knows(update.node, incarnation: update.incarnation) else { return .known }
    if members[at].heardIncarnation == 0 { members[at].heardIncarnation = update.incarnation }
    // Where the map names none, it is the one that was heard last, and not what others remember.
    guard members[at].heardIncarnation == update.incarnation || update.incarnation == 0 else {
      return .known
    }
    let member = members[at]
    guard
      member.announcement == 0
        || update.announcement < member.announcement + Limits.announcementJump
    else { return .known }
    guard update.announcement >= member.announcement else { return .known }
    if update.announcement == member.announcement, update.claim.rank <= member.state.rank {
      guard case .suspect(let by) = update.claim, case .suspect(var suspicion) = member.state,
        suspicion.confirm(by: by)
      else { return .known }
      members[at].state = .suspect(suspicion)
      return .news
    }
    members[at].announcement = update.announcement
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
    return .news
  }

  private mutating func enter(_ state: Member.State, _ at: Int, now: Instant) {
    if members[at].state.rank != state.rank { members[at].since = now }
    if case .suspect = members[at].state { suspects.removeAll { $0 == at } }
    if case .suspect = state { suspects.append(at) }
    members[at].state = state
  }

  /// It has spoken itself. Only what it announces refutes a suspicion, but of an unknown one it is
  /// all that was missing.
  mutating func heard(_ at: Int, incarnation: UInt64, now: Instant) {
    note(incarnation, at, now: now)
    if case .unknown = members[at].state { enter(.up, at, now: now) }
  }

  mutating func answered(
    _ at: Int, _ vitals: GossipMessage.Vitals, sent: Instant, isByLink: Bool, now: Now
  ) {
    members[at].vitals = vitals
    members[at].vitals.load = min(1000, vitals.load)
    members[at].roundTrip = now.instant - sent
    members[at].answersByLink = isByLink ? members[at].answersByLink + 1 : 0
    // Half of the way ago this node's clock showed so much.
    let half = min(now.wallMilliseconds, members[at].roundTrip.milliseconds / 2)
    members[at].clockAheadMilliseconds =
      Int64(clamping: vitals.wallMilliseconds) - Int64(clamping: now.wallMilliseconds - half)
  }

  // MARK: Suspicions

  var nextSuspicionEnds: Instant {
    var next = Instant.distantFuture
    for at in suspects {
      if case .suspect(let suspicion) = members[at].state {
        next = min(next, suspicion.deadline)
      }
    }
    return next
  }

  /// The members whose suspicions were not refuted in time.
  func condemned(now: Instant) -> [NodeID] {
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

  // MARK: Choice

  func someDown(_ random: inout SeededRandom) -> NodeID? {
    let down = members.filter(\.isDown)
    return down.isEmpty ? nil : down[Int(random.below(UInt64(down.count)))].node
  }

  /// Up to `count` different members that are not down, by chance.
  func some(_ count: Int, without excluded: NodeID?, _ random: inout SeededRandom) -> [Int] {
    var chosen: [Int] = []
    guard !members.isEmpty else { return [] }
    // As often as finds them with near certainty where there are enough; few members are all tried.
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

internal import KVBase
internal import KVCommand
internal import KVWire

/// Finds and keeps the cut of one multi-get or one page of a scan. See
/// Sources/Storage/KVState/Cuts/README.md.
///
///     opening ── the positions meet all needs ─────────────────────────▶ fixed
///        ├── otherwise ──▶ recording ──▶ listing ── some states do ──▶ fixed, and read again
///        └── a partition has no cuts yet ──▶ uncut
///
/// A call that continues an earlier cut starts as `fixed`.
struct CutSearch: Sendable {
  enum Phase: Sendable { case uncut, opening, recording, listing, fixed }

  /// The use of one partition's response.
  enum Verdict: Sendable {
    case use
    /// Repeat the request once the cut is known.
    case postpone
    /// Repeat the request on the node that has the claim.
    case ask(NodeID)
    case lost
  }

  /// The step that follows a round of requests.
  enum Next: Sendable { case proceed, sendRound, readAgain, startOver }

  /// The position of a partition that has not responded.
  private static var unknown: LogIndex { LogIndex(UInt64.max) }

  let keyspace: KeyspaceDescriptor
  let range: KeyRange
  private(set) var phase: Phase
  /// Whether this call has opened the cut, and can therefore start over with another.
  let isOwn: Bool
  private let isFromToken: Bool
  private var template: CutRequest
  /// The request of the current phase, unless it differs between partitions.
  private var shared: CutRequest.Shared?
  private let opening: CutRequest.Step
  private var entries: [ReadCut.Entry]
  private var needs: [PartitionMark] = []
  private var hasParts = false
  /// The states of each entry's partition, in the phase `listing`.
  private var lists: [[CutState]] = []
  var postponed: [Work] = []

  /// Starts with the step of `request`, which is `uncut`, `open` or `locate`.
  init(
    _ request: CutRequest, _ keyspace: KeyspaceDescriptor, _ range: KeyRange,
    partitions: some Sequence<Int>
  ) {
    self.keyspace = keyspace
    self.range = range
    isOwn = true
    isFromToken = false
    entries = partitions.map {
      ReadCut.Entry(partition: PartitionID(UInt16($0)), position: Self.unknown, holder: NodeID(0))
    }
    template = request
    let bits = entries.reduce(0) { $0 | CutRequest.bit(of: $1.partition) }
    if request.hold == .call { template.partitions = bits }
    opening = request.step
    phase = .uncut
    enter(request.step == .uncut ? .uncut : .opening)
  }

  /// Returns `nil` if `cut` lacks one of the partitions.
  init?(
    _ request: CutRequest, _ keyspace: KeyspaceDescriptor, _ range: KeyRange,
    partitions: some Sequence<Int>, in cut: ReadCut
  ) {
    guard cut.keyspace == keyspace.id, partitions.allSatisfy({ cut.entries.index(of: $0) != nil })
    else { return nil }
    self.keyspace = keyspace
    self.range = range
    isOwn = false
    isFromToken = cut.isFromToken
    entries = cut.entries
    hasParts = cut.hasParts
    template = request
    template.reader = cut.reader
    template.hold = .scan
    opening = request.step
    phase = .fixed
    enter(.fixed)
  }

  var cut: ReadCut? {
    guard phase == .fixed else { return nil }
    return ReadCut(
      keyspace.id, range, reader: template.reader, entries, hasParts: hasParts,
      isFromToken: isFromToken)
  }

  var keyCounts: [UInt64?] { template.countsKeys && phase == .fixed ? entries.map(\.keyCount) : [] }
  var awaitsRelease: Bool { entries.contains(where: \.awaitsRelease) }
  private var isSettled: Bool { phase == .fixed || phase == .uncut }
  var partitions: [Int] { entries.map { Int($0.partition.rawValue) } }

  // MARK: Requests

  private mutating func enter(_ next: Phase) {
    phase = next
    switch next {
    case .uncut: template.step = .uncut
    case .opening: template.step = opening
    case .recording: template.step = .record
    case .listing: template.step = .list
    case .fixed: template.step = .read
    }
    shared = nil
  }

  /// Returns the `Request.cut` for some partitions, which must be in ascending order.
  mutating func request(for partitions: (KeyspaceDescriptor) -> [Int]) -> CutRequest.Shared? {
    if let shared { return shared }
    guard phase != .uncut || template.includesLifetimes else { return nil }
    var request = template
    if phase == .fixed, !hasParts {
      request.positions =
        partitions(keyspace).compactMap(entries.index(of:)).map { entries[$0] }.positions
      return CutRequest.Shared(request)
    }
    if phase == .fixed { request.positions = entries.positions }
    shared = CutRequest.Shared(request)
    return shared
  }

  // MARK: Responses

  /// Records the response of a node or a partition that has no cuts yet.
  mutating func noteUncutResponse() { if phase == .opening { enter(.uncut) } }

  mutating func takePostponed() -> [Work] { exchange(&postponed, with: []) }

  mutating func note(_ page: ReceivedPage) -> Verdict {
    guard let status = page.cut, status.kind != .uncut,
      case .records(_, let receipt) = page.contents
    else {
      noteUncutResponse()
      return isSettled ? .use : .lost
    }
    guard phase != .uncut else { return status.kind == .served ? .use : .postpone }
    guard let at = entries.index(of: page.partition) else { return .lost }
    let node = receipt.node
    guard status.kind != .lost else {
      // Leadership may have moved. A call that can start over need not depend on the old leader.
      return isOwn || entries[at].holder == node ? .lost : .ask(entries[at].holder)
    }
    // A multi-get can have several requests for a partition, of which only some leave a claim.
    let stays = entries[at].holder == node && entries[at].awaitsRelease
    entries[at].awaitsRelease = status.awaitsRelease || stays
    entries[at].holder = node
    entries[at].keyCount = status.keyCount
    if phase == .listing {
      lists[at] = [status.state] + status.later
      hasParts = hasParts || status.hasParts
    } else if phase != .fixed {
      entries[at].position = min(entries[at].position, status.state.position)
      needs.raise(to: status.state.needs)
      hasParts = hasParts || status.hasParts
    }
    return status.kind == .locked ? .postpone : .use
  }

  /// Call this when no request is in flight.
  mutating func endRound() -> Next {
    switch phase {
    case .uncut, .fixed: return .proceed
    case .opening:
      guard entries.allSatisfy({ $0.position != Self.unknown }) else { return .proceed }
      let isValid = entries.allSatisfy { $0.position >= needs.position(of: $0.partition) ?? .zero }
      enter(isValid || CutFault.needsUnchecked.isPlanted ? .fixed : .recording)
      return phase == .fixed ? .proceed : .sendRound
    case .recording:
      lists = Array(repeating: [], count: entries.count)
      enter(.listing)
      return .sendRound
    case .listing:
      guard chooseStates() else { return .startOver }
      enter(.fixed)
      guard !CutFault.pagesKept.isPlanted else { return .proceed }
      postponed = []
      return .readAgain
    }
  }

  /// Finds the earliest listed states that meet each other's needs. The states at the instant
  /// between the last two rounds do, so this fails only if a replica has lost views.
  private mutating func chooseStates() -> Bool {
    var chosen = [Int](repeating: 0, count: entries.count)
    var required: [PartitionMark] = []
    for list in lists { required.raise(to: list[0].needs) }
    var hasMoved = true
    while exchange(&hasMoved, with: false) {
      for (at, list) in lists.enumerated() {
        let partition = entries[at].partition
        // The list is younger than `needs`, so a higher vote was lost with the partition's log. No
        // new vote is possible there until its versions have been raised above the lost ones.
        if list[list.count - 1].position < needs.position(of: partition) ?? .zero { continue }
        while list[chosen[at]].position < required.position(of: partition) ?? .zero {
          chosen[at] += 1
          guard chosen[at] < list.count else { return false }
          required.raise(to: list[chosen[at]].needs)
          hasMoved = true
        }
      }
    }
    for at in entries.indices { entries[at].position = lists[at][chosen[at]].position }
    lists = []
    return true
  }
}

internal import KVBase
internal import KVCommand
internal import KVNodeContract

/// The marks of the listed holders, as far as one worker knows them. Its replicas keep their
/// stable times at or below all of them, so that a tombstone outlasts every older held write.
struct HolderMarks: Sendable {
  private static let queryInterval = TimeAmount.milliseconds(200)

  private var marks: [(listing: HolderListing, time: HybridTime)] = []
  /// The epoch of the map whose listings apply.
  private(set) var epoch = Epoch(0)
  /// The epoch that this node may have confirmed before its start.
  private let confirmed: Epoch
  private var nextQuery = Instant.zero

  init(confirmed: Epoch = Epoch(0)) { self.confirmed = confirmed }

  mutating func update(_ map: ClusterMap) {
    epoch = map.epoch
    marks = map.holders.map { listing in
      (listing, position(of: listing.node, listing.epoch).map { marks[$0].time } ?? .zero)
    }
  }

  private func position(of node: NodeID, _ listing: Epoch) -> Int? {
    marks.firstIndex { $0.listing.node == node && $0.listing.epoch == listing }
  }

  mutating func record(_ time: HybridTime, of node: NodeID, listing: Epoch) {
    if let at = position(of: node, listing) { marks[at].time = max(marks[at].time, time) }
  }

  /// The lowest mark, or `nil` if there is no holder. An unknown mark counts as zero.
  var bound: HybridTime? {
    // A restart replays the map up to that epoch (`CommitReplay`), so this is only a safeguard.
    guard epoch >= confirmed else { return .zero }
    guard !marks.isEmpty, !HolderFault.marksIgnored.isPlanted else { return nil }
    return marks.map(\.time).filter { $0 > .zero || !HolderFault.unheardHolderSkipped.isPlanted }
      .min()
  }

  /// Whether a holder that is not connected keeps the stable time from rising.
  func blocks(_ stable: HybridTime, given status: NodeStatus) -> Bool {
    guard let bound, bound.wholeSecond <= stable else { return false }
    return marks.contains { listing, time in
      time.wholeSecond <= stable && listing.node != status.node
        && status.peers.connection(to: listing.node) == nil
    }
  }

  /// Returns the holders to query now. An idle cluster asks for none.
  mutating func takeDue(now: Instant) -> [NodeID] {
    guard now >= nextQuery else { return [] }
    nextQuery = now + Self.queryInterval
    return marks.map(\.listing.node)
  }
}

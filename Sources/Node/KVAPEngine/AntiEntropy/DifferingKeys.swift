internal import KVBase
internal import KVLeaderless
internal import KVState

/// The keys that the replicas have listed with different digests, which a round must still merge.
///
/// Usually one replica has missed writes and the others agree. Only one of those that agree has to
/// send its records, because equal digests stand for the same recent versions.
struct DifferingKeys: Sendable {
  /// A replica's response to a `list` request, with its stable time when it was read.
  typealias Response = (keys: [KeyDigest], stable: HybridTime)

  private struct Listing: Sendable {
    let replica: ReplicaID
    let digests: [KeyName: RecordDigest]
    let stable: HybridTime
  }

  /// The keys of the next `fetch` request, and the replicas that must answer it.
  struct Fetch: Sendable {
    let names: [KeyName]
    let sources: [ReplicaID]
  }

  private static let keysAtOnce: Int = 64

  private var names: [KeyName] = []
  private var listings: [Listing] = []

  init() {}

  /// The driving replica must be the first of `replicas`, so that it always reads its own records.
  init(_ responses: ReplicaResponses<Response>, of replicas: [ReplicaID]) {
    names = elementsThatDiffer(
      responses.values.map(\.value.keys), by: { $0.name < $1.name },
      isEqual: { $0.digest == $1.digest }
    ).map(\.name)
    guard !names.isEmpty else { return }
    for replica in replicas {
      guard let (keys, stable) = responses.values.first(where: { $0.replica == replica })?.value
      else { continue }
      let digests: [KeyName: RecordDigest] = Dictionary(keys.map { ($0.name, $0.digest) }) { $1 }
      listings.append(Listing(replica: replica, digests: digests, stable: stable))
    }
  }

  /// Leaves out each replica that has listed all of the keys exactly as an earlier one has. A key
  /// that neither has listed proves nothing, because it may be in another bucket.
  func nextFetch(pageScale: Int) -> Fetch? {
    guard !names.isEmpty else { return nil }
    let next: [KeyName] = Array(names.prefix(Self.keysAtOnce * pageScale))
    var sources: [Listing] = []
    for listing in listings {
      let isCovered: Bool = sources.contains { source in
        next.allSatisfy { source.digests[$0] != nil && source.digests[$0] == listing.digests[$0] }
      }
      if !isCovered { sources.append(listing) }
    }
    return Fetch(names: next, sources: sources.map(\.replica))
  }

  mutating func finish(count: Int) { names.removeFirst(count) }

  /// Whether a replica that was left out has listed the recent versions of a merged record.
  ///
  /// The replica that answered in its place cannot tell, because it may have received a missing
  /// version after both had listed their keys.
  func isListed(_ merged: KeyedRecord, by replica: ReplicaID) -> Bool {
    guard !APEngineFault.unfetchedReplicaSkipped.isPlanted else { return true }
    guard let listing = listings.first(where: { $0.replica == replica }) else { return false }
    return listing.digests[merged.name] == merged.digest(after: listing.stable)
  }
}

internal import KVClient
internal import KVWire

/// The most recently used clients of the front ends.
///
/// Eviction only drops the pool's reference. A running call keeps its client alive, and the client
/// closes when the last reference is released. Until then, the client can return to the pool, so
/// the watches of one token never have several clients.
struct ClientPool {
  struct Key: Hashable {
    let token: AccessToken?
    /// Such a client has the node's certificate, so the holder of a token must never get it.
    let actsForCertificate: Bool
    let loop: ObjectIdentifier
  }

  private struct Evicted { weak var client: Client? }

  /// The capacity for each loop of a port, because a token needs a client on each of them.
  static var capacity: Int { 64 }

  private let loops: Int
  private var entries: [Key: (client: Client, lastUse: UInt64)] = [:]
  private var uses: UInt64 = 0
  /// The ports limit their requests, and thus the clients that outlive their eviction.
  private var evicted: [Key: Evicted] = [:]
  private(set) var isClosed = false

  init(loops: Int) { self.loops = loops }

  mutating func client(for key: Key) -> Client? {
    guard let at = entries.index(forKey: key) else {
      guard let client = evicted.removeValue(forKey: key)?.client else { return nil }
      insert(client, for: key)
      return client
    }
    uses += 1
    entries.values[at].lastUse = uses
    return entries.values[at].client
  }

  mutating func insert(_ client: Client, for key: Key) {
    uses += 1
    entries[key] = (client, uses)
    guard entries.count > Self.capacity * loops else { return }
    if let oldest = entries.min(by: { $0.value.lastUse < $1.value.lastUse }) {
      entries[oldest.key] = nil
      evicted = evicted.filter { $0.value.client != nil }
      evicted[oldest.key] = Evicted(client: oldest.value.client)
    }
  }

  /// Returns every client that may have a call in progress.
  mutating func close() -> [Client] {
    isClosed = true
    return entries.values.map(\.client) + evicted.values.compactMap(\.client)
  }
}

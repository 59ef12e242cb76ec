internal import KVBase

/// The sessions that count against a server's limit of connections.
///
/// A server can have thousands, and accepts connections in bursts. An accepted connection must
/// therefore not cost a search of all sessions.
struct SessionSet {
  private var members: [ObjectIdentifier: HTTPSession] = [:]
  /// The sessions that were replaceable at the last search, with the least recently used one last.
  /// An entry is outdated if its session has left or has been used since.
  private var candidates: [(id: ObjectIdentifier, lastUsed: Instant)] = []

  var count: Int { members.count }
  var all: [HTTPSession] { Array(members.values) }

  mutating func insert(_ session: HTTPSession) { members[ObjectIdentifier(session)] = session }
  mutating func remove(_ session: HTTPSession) { members[ObjectIdentifier(session)] = nil }

  /// Returns the least recently used session whose request is not with the service.
  mutating func oldestReplaceable() -> HTTPSession? {
    while let (id, lastUsed) = candidates.last {
      if let session = members[id], session.lastUsed == lastUsed, !session.isWithService {
        return session
      }
      candidates.removeLast()
    }
    candidates = members.compactMap { $1.isWithService ? nil : ($0, $1.lastUsed) }
    candidates.sort { $0.lastUsed > $1.lastUsed }
    return candidates.last.flatMap { members[$0.id] }
  }
}

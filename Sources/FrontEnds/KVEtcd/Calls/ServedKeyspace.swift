internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVEtcdWire
internal import KVFrontEnd
internal import KVWire

/// The keyspace of a port, and the identity under which etcd's clients see it.
final class ServedKeyspace: Sendable {
  private struct State {
    var clusterID: UInt64?
    var id: KeyspaceID?
    var floor: Int64 = 0
    var latest = ResponseHeader()
  }

  let name: String
  private let frontEnd: FrontEnd
  /// The port's loops share it, because a client may use several connections.
  private let state = Locked(State())

  init(name: String, frontEnd: FrontEnd) { (self.name, self.frontEnd) = (name, frontEnd) }

  /// Has the highest revision and term so far. Patroni distrusts a member whose term falls.
  var latest: ResponseHeader { state.withLock { $0.latest } }

  /// Whether `open` has succeeded.
  var isOpen: Bool { state.withLock { $0.clusterID != nil } }

  /// The header of a response that has read nothing.
  var identity: ResponseHeader {
    var header = ResponseHeader()
    (header.cluster, header.member) = (latest.cluster, UInt64(frontEnd.nodeID.rawValue))
    return header
  }

  /// Creates the keyspace with the caller's rights, unless it exists.
  func open(with store: CallerStore) async throws {
    let map = try await store.map()
    if map.keyspace(named: name) == nil {
      let creation = ClientOperation.createHistoryKeyspace(
        name: name, retentionSeconds: HistoryLimits.defaultRetentionSeconds)
      switch await store.client.perform(creation, store.options()) {
      case .applied(.keyspace, _), .applied(.keyspaceExists, _): break
      case .rejected(let failure) where failure.code == .permissionDenied:
        throw EtcdError(
          .failedPrecondition,
          "the keyspace '\(name)' does not exist, and only an admin can create it with "
            + "'kvctl keyspace create \(name) --history'")
      case let outcome: throw EtcdError(outcome)
      }
    }
    state.withLock { $0.clusterID = map.clusterID }
  }

  func header(for reply: HistoryReply, _ receipt: KVWire.Receipt) -> ResponseHeader {
    var header = state.withLock { state in
      if reply.keyspace != state.id {
        var writer = ByteWriter()
        writer.append(state.clusterID ?? 0)
        writer.append(reply.keyspace.rawValue)
        (state.id, state.latest, state.floor) = (reply.keyspace, ResponseHeader(), 0)
        state.latest.cluster = writer.checksum(from: 0)
        state.latest.member = UInt64(frontEnd.nodeID.rawValue)
      }
      // An import into an unwritten keyspace can lower its revision.
      if state.latest.revision == state.floor, reply.floor < state.floor {
        (state.latest.revision, state.floor) = (0, 0)
      }
      state.latest.revision = max(state.latest.revision, reply.revision)
      state.floor = max(state.floor, reply.floor)
      state.latest.term = max(state.latest.term, receipt.term.rawValue)
      return state.latest
    }
    header.revision = reply.revision
    return header
  }

  func header(at revision: Int64) -> ResponseHeader {
    var header = latest
    header.revision = revision
    return header
  }
}

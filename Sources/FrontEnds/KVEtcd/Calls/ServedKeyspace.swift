internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVEtcdWire
internal import KVFrontEnd
internal import KVWire

/// The keyspace of a port, and the identity under which etcd's clients see it.
final class ServedKeyspace: @unchecked Sendable {
  let name: String
  private let frontEnd: FrontEnd
  private var clusterID: UInt64?
  private var id: KeyspaceID?
  private var floor: Int64 = 0
  /// Has the highest revision and term so far. Patroni distrusts a member whose term falls.
  private(set) var latest = ResponseHeader()

  init(name: String, frontEnd: FrontEnd) { (self.name, self.frontEnd) = (name, frontEnd) }

  /// Whether `open` has succeeded.
  var isOpen: Bool { clusterID != nil }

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
    clusterID = map.clusterID
  }

  func header(for reply: HistoryReply, _ receipt: KVWire.Receipt) -> ResponseHeader {
    if reply.keyspace != id {
      var writer = ByteWriter()
      writer.append(clusterID ?? 0)
      writer.append(reply.keyspace.rawValue)
      (id, latest, floor) = (reply.keyspace, identity, 0)
      latest.cluster = writer.checksum(from: 0)
    }
    // An import into an unwritten keyspace can lower its revision.
    if latest.revision == floor, reply.floor < floor { (latest.revision, floor) = (0, 0) }
    (latest.revision, floor) = (max(latest.revision, reply.revision), max(floor, reply.floor))
    latest.term = max(latest.term, receipt.term.rawValue)
    return header(at: reply.revision)
  }

  func header(at revision: Int64) -> ResponseHeader {
    var header = latest
    header.revision = revision
    return header
  }
}

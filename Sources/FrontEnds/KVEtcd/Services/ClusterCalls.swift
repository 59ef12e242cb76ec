internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVEtcdWire
internal import KVFrontEnd
internal import KVWire

/// The Cluster and Maintenance services. A member's ID is its node's ID.
struct ClusterCalls {
  /// The release of etcd whose behavior the port follows. Clients enable features by it.
  static var version: String { "3.5.30" }
  static var clusterVersion: String { "3.5.0" }

  let store: CallerStore

  private var probe: CallOptions { store.options(timeout: EtcdLimits.probeTimeout) }

  func members(_ frontEnd: FrontEnd) async throws -> [UInt8] {
    // The read supplies the cluster's ID and a current term. The list is valid without them.
    var header = (try? await store.send(.head, probe).header) ?? store.keyspace.identity
    header.revision = 0
    let members = try await store.map().members
    let urls = frontEnd.etcdURLs(keyspace: store.keyspace.name)
    return header.response { writer in
      for member in members {
        guard let own = urls[member.node] else { continue }
        writer.message(2) { writer in
          writer.append(1, UInt64(member.node.rawValue))
          writer.append(2, Bytes("\(member.node)"))
          writer.append(3, Bytes("tcp://\(member.address)"))
          for url in own { writer.append(4, Bytes(url)) }
        }
      }
    }
  }

  func status() async throws -> [UInt8] {
    var reply: CallerStore.Reply
    do {
      reply = try await store.send(.size, probe)
    } catch let error as EtcdError where error.code == .unavailable {
      reply = try await store.send(.size, store.options(isSerializable: true))
    }
    guard case .size(let bytes) = reply.body else { throw EtcdError.unexpectedReply }
    let hasLeader = reply.receipt.served != .stale
    // Tools divide by the size.
    let size = max(bytes, 1)
    return reply.header.response {
      $0.append(2, Bytes(Self.version))
      $0.append(3, size)
      if hasLeader { $0.append(4, UInt64(reply.receipt.node.rawValue)) }
      $0.append(5, reply.receipt.index.rawValue)
      $0.append(6, reply.header.term)
      $0.append(7, reply.receipt.index.rawValue)
      if !hasLeader { $0.append(8, Bytes(EtcdError.noLeader.message)) }
      $0.append(9, size)
    }
  }

  /// Lists the alarms of the nodes that respond.
  func alarms(_ request: ProtoMessage) async throws -> [UInt8] {
    guard !request.flag(1) else {
      throw EtcdError(
        .unimplemented, "alarms start and end with their causes: see them with 'kvctl health'")
    }
    let members = try await store.map().members
    var reports: [HealthReport] = []
    try await withThrowingTaskGroup(of: Outcome.self) { group in
      for member in members {
        group.addTask { await store.client.perform(.health(member.node), probe) }
      }
      for try await outcome in group {
        if case .health(let report) = outcome {
          reports.append(report)
        } else if EtcdError(outcome) == .permissionDenied {
          throw EtcdError.permissionDenied
        }
      }
    }
    guard !reports.isEmpty else { throw EtcdError.timedOut }
    let types: [(Int64, Alarm.Kind)] = [(1, .diskFull), (2, .divergence)]
    return store.keyspace.identity.response { writer in
      for (type, kind) in types where !request.flag(3) || request.integer(3) == type {
        let affected = reports.filter { $0.alarms.contains { $0.kind == kind } }
        for node in affected.map(\.node).sorted() {
          writer.message(2) {
            $0.append(1, UInt64(node.rawValue))
            $0.append(2, type)
          }
        }
      }
    }
  }

  /// The state store returns free space by itself. etcd's response is empty too.
  func defragment() throws(EtcdError) -> [UInt8] {
    guard store.user.isAdmin else { throw .permissionDenied }
    return []
  }
}

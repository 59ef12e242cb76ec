internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVEtcdWire
internal import KVFrontEnd
internal import KVWire

/// The Cluster and Maintenance services. A member's ID is its node's ID. Monitors make these calls,
/// so they do not create the keyspace.
struct ClusterCalls {
  private struct MemberState {
    let header: ResponseHeader
    var leader: NodeID?
    var index = LogIndex.zero
    var bytes: Int64 = 0
  }

  /// The release of etcd whose behavior the port follows. Clients enable features by it.
  static var version: String { "3.5.30" }
  static var clusterVersion: String { "3.5.0" }

  let store: CallerStore

  private var probe: CallOptions { store.options(timeout: EtcdLimits.probeTimeout) }

  func members(_ frontEnd: FrontEnd) async throws -> [UInt8] {
    // The read supplies the cluster's ID and a current term. The list is valid without them.
    var header = (try? await store.sendIfExists(.head, probe)?.header) ?? store.keyspace.identity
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

  func status(_ alarms: Task<[EtcdAlarm], Never>) async throws -> [UInt8] {
    let member = try await memberState()
    var errors = member.leader == nil ? [EtcdError.noLeader.message] : []
    errors += await alarms.value.map(\.text)
    // Tools divide by the size.
    let size = max(member.bytes, 1)
    return member.header.response { writer in
      writer.append(2, Bytes(Self.version))
      writer.append(3, size)
      if let leader = member.leader { writer.append(4, UInt64(leader.rawValue)) }
      writer.append(5, member.index.rawValue)
      writer.append(6, member.header.term)
      writer.append(7, member.index.rawValue)
      for error in errors { writer.append(8, Bytes(error)) }
      writer.append(9, size)
    }
  }

  /// An etcd member reports its status by itself, so this succeeds even if no replica responds.
  private func memberState() async throws -> MemberState {
    var unread = MemberState(header: store.keyspace.identity)
    for isSerializable in [false, true] {
      let options = store.options(timeout: EtcdLimits.probeTimeout, isSerializable: isSerializable)
      do {
        guard let reply = try await store.sendIfExists(.size, options) else {
          unread.leader = await metaLeader()
          break
        }
        guard case .size(let bytes) = reply.body else { throw EtcdError.unexpectedReply }
        let isFromLeader = reply.receipt.served != .stale && reply.receipt.served != .session
        return MemberState(
          header: reply.header, leader: isFromLeader ? reply.receipt.node : nil,
          index: reply.receipt.index, bytes: bytes)
      } catch let error as EtcdError where error.code == .unavailable {}
    }
    return unread
  }

  /// The leader that would create the keyspace.
  private func metaLeader() async -> NodeID? {
    guard case .map(let view) = await store.client.perform(.map, probe) else { return nil }
    return view.leaders.first.flatMap { $0.rawValue == 0 ? nil : $0 }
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
    return store.keyspace.identity.response { writer in
      for alarm in EtcdAlarm.all(in: reports)
      where !request.flag(3) || request.integer(3) == alarm.kind.rawValue {
        writer.message(2) {
          $0.append(1, UInt64(alarm.node.rawValue))
          $0.append(2, alarm.kind.rawValue)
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

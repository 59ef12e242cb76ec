internal import KVBase
internal import KVCommand
internal import KVEtcdWire
internal import KVFrontEnd
internal import KVLoop
internal import KVWire

/// The unary calls of the Lease service.
struct LeaseCalls {
  let store: CallerStore

  static func randomID() -> HistoryLeaseID { HistoryLeaseID(.random(in: 1 ... .max)) }

  func grant(_ request: ProtoMessage) async throws -> [UInt8] {
    let lease = HistoryLease(
      id: request.flag(2) ? HistoryLeaseID(request.integer(2)) : Self.randomID(),
      seconds: max(request.integer(1), EtcdLimits.shortestLeaseSeconds))
    guard HistoryLimits.leaseSeconds.contains(lease.seconds) else {
      throw EtcdError(.outOfRange, server: "too large lease TTL")
    }
    return try await store.send(.grant(lease)).header.response(
      lease: lease.id, seconds: lease.seconds)
  }

  func revoke(_ request: ProtoMessage) async throws -> [UInt8] {
    try await store.send(revocation(of: HistoryLeaseID(request.integer(1)))).header.response()
  }

  func revocation(of id: HistoryLeaseID) -> HistoryRequest {
    .revoke(id, prefixes: prefixes(.write))
  }

  func timeToLive(_ request: ProtoMessage) async throws -> [UInt8] {
    let id = HistoryLeaseID(request.integer(1))
    do {
      let reply = try await store.send(
        .lease(id, prefixes: request.flag(2) ? prefixes(.read) : nil))
      guard case .lease(let lease, let milliseconds, let keys) = reply.body else {
        throw EtcdError.unexpectedReply
      }
      return reply.header.response { writer in
        writer.append(2, id.rawValue)
        writer.append(3, milliseconds / 1000)
        writer.append(4, lease.seconds)
        for key in keys { writer.append(5, key) }
      }
    } catch let error as EtcdError where error == EtcdError(.leaseNotFound) {
      return store.keyspace.latest.response(lease: id, seconds: -1)
    }
  }

  func list(_ budget: RequestBudget) async throws -> [UInt8] {
    let memory = RequestBudget.Reservation(in: budget)
    var ids: [HistoryLeaseID] = []
    while memory.resize(to: 24 * ids.count) {
      let reply = try await store.send(.leases(after: ids.last ?? 0))
      guard case .leases(let page) = reply.body else { throw EtcdError.unexpectedReply }
      ids += page.map(\.id)
      guard page.isEmpty else { continue }
      return reply.header.response { writer in
        for id in ids { writer.message(2) { $0.append(1, id.rawValue) } }
      }
    }
    throw EtcdError.outOfMemory
  }

  /// The node checks that the caller has the permission for these prefixes.
  private func prefixes(_ permission: Grant.Permission) -> [Bytes] {
    store.user.prefixes(permission, inKeyspaceNamed: store.keyspace.name)
  }
}

extension ResponseHeader {
  func response(lease id: HistoryLeaseID, seconds: Int64) -> [UInt8] {
    response {
      $0.append(2, id.rawValue)
      $0.append(3, seconds)
    }
  }
}

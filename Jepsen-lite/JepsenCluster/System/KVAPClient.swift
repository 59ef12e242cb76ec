internal import KVBase
package import KVClient

/// A client for an ap keyspace of `kvnode`. It uses the keyspace's consistency level, except for
/// stale and session reads.
///
/// It normally holds one library client per node, each restricted to that node, and rotates the
/// coordinator from call to call. The library would otherwise always pick a key's first replica.
/// One node would then coordinate nearly all calls for the key, and clock skew between coordinators
/// would hardly be tested.
///
/// A client can also simulate an application that runs on one node. It then prefers that node
/// instead of rotating. In both cases, a key's replicas are tried before other nodes.
final class KVAPClient: SystemClient {
  /// Decides the order in which nodes are tried as coordinator.
  private struct Rotation: Sendable {
    var next: Int
    let localNode: Int?
    /// For each node, the end of its backoff period. Until then, `order()` puts it last.
    var avoidedUntil: [ContinuousClock.Instant]
    /// For each node, the number of consecutive calls that it has refused.
    var refusals: [Int]

    mutating func order() -> [Int] {
      let now = ContinuousClock.now
      let all = avoidedUntil.indices.map { ($0 + (localNode ?? next)) % avoidedUntil.count }
      next += 1
      return all.filter { avoidedUntil[$0] <= now } + all.filter { avoidedUntil[$0] > now }
    }

    mutating func refused(_ at: Int) {
      avoidedUntil[at] =
        ContinuousClock.now + KVAPClient.backoff * (1 << min(refusals[at], 3))
      refusals[at] += 1
    }
  }

  /// After a node refuses a call, it moves to the end of the rotation for this long. The period
  /// doubles with each consecutive refusal, up to 8 seconds.
  private static let backoff: Duration = .seconds(1)

  /// One library client per node, indexed by node number minus one, or a single client for all
  /// nodes.
  private let clients: [Client]
  private let keyspace: KVKeyspace
  private let rotation: Locked<Rotation>
  /// Session token shared by all of `clients`, so that they act as a single client.
  private let session = Locked(SessionToken())

  /// Returns the nodes that replicate a key, or `nil` if that is unknown. These nodes are tried
  /// first.
  private let holders: @Sendable (String) -> [Int]?

  /// - Parameter clients: One client per node, or a single client for all nodes.
  /// - Parameter localNode: The node that this client is co-located with and prefers, numbered from
  ///   1. `nil` rotates among the nodes.
  init(
    _ clients: [Client], _ keyspace: KVKeyspace, startingAt first: Int = 0,
    beside localNode: Int? = nil, holders: @escaping @Sendable (String) -> [Int]?
  ) {
    self.holders = holders
    self.clients = clients
    self.keyspace = keyspace
    let now = ContinuousClock.now
    rotation = Locked(
      Rotation(
        next: first, localNode: localNode.map { $0 - 1 }, avoidedUntil: clients.map { _ in now },
        refusals: clients.map { _ in 0 }))
  }

  func close() async {
    for client in clients { await client.close() }
  }

  func perform(_ call: Call, timeout: Duration) async -> CallResult {
    guard let key: String = Self.key(of: call) else { return CallResult(.unsupported) }
    let home: KVKeyspace = keyspace.home(of: key)
    let deadline = ContinuousClock.now + timeout
    var answer = CallResult(.refused("timed out before the request was sent"))
    let order = rotation.withLock { $0.order() }
    let replicas = holders(key)?.map { $0 - 1 } ?? order
    for at in order.filter(replicas.contains) + order.filter({ !replicas.contains($0) }) {
      let left = deadline - ContinuousClock.now
      guard left > .zero else { break }
      answer = await perform(call, in: home, by: clients[at], timeout: left)
      guard case .refused = answer.outcome else {
        rotation.withLock { $0.refusals[at] = 0 }
        break
      }
      // A refused call had no effect, so it is safe to try another node.
      rotation.withLock { $0.refused(at) }
    }
    return answer
  }

  private static func key(of call: Call) -> String? {
    switch call {
    case .read(let key, _), .write(let key, _), .replace(let key, _, _), .delete(let key),
      .add(let key, _), .insert(let key, _), .remove(let key, _):
      key
    case .compareAndSet, .deleteVersion, .scan, .run, .push, .pop: nil
    }
  }

  private func perform(
    _ call: Call, in keyspace: KVKeyspace, by client: Client, timeout: Duration
  ) async -> CallResult {
    let seen = session.withLock { $0 }
    let options = Options(keyspace: keyspace.name, timeout: timeout, session: seen)
    let consistency = keyspace.consistency
    do throws(KVError) {
      switch call {
      case .read(let key, let asked) where keyspace.conflict == .set:
        return await members(
          of: client.set(key, consistency: level(of: asked, seen), options: options))
      case .read(let key, let asked):
        let found = try await client.find(
          key, consistency: level(of: asked, seen), options: options)
        var answer = answer(found.receipt)
        answer.value = found.value.map { String(decoding: $0.bytes, as: UTF8.self) }
        answer.siblings = found.siblings.dropLast().map {
          String(decoding: $0.bytes, as: UTF8.self)
        }
        answer.context = found.context?.bytes ?? []
        return answer
      case .write(let key, let value):
        return answer(
          try await client.put(key, value, consistency: consistency, options: options).receipt)
      case .replace(let key, let seen, let new):
        let context = seen.context.isEmpty ? nil : ReadContext(bytes: seen.context)
        return answer(
          try await client.put(
            key, new, context: context, consistency: consistency, options: options
          )
          .receipt)
      case .delete(let key):
        let deleted = try await client.delete(key, consistency: consistency, options: options)
        var answer = answer(deleted.receipt)
        answer.existed = deleted.existed
        return answer
      case .add(let key, let delta):
        let added = try await client.add(key, delta, consistency: consistency, options: options)
        var answer = answer(added.receipt)
        answer.sum = added.value
        return answer
      case .insert(let key, let member):
        try await client.set(key, consistency: consistency, options: options).insert(member)
        return CallResult(.done)
      case .remove(let key, let member):
        var answer = CallResult(.done)
        answer.existed =
          try await client.set(key, consistency: consistency, options: options).remove(member)
        return answer
      case .compareAndSet, .deleteVersion, .scan, .run, .push, .pop:
        return CallResult(.unsupported)
      }
    } catch {
      return CallResult(
        error.outcome == .rejected ? .refused(error.message) : .unknown(error.message))
    }
  }

  private func members(of set: MemberSet) async -> CallResult {
    var answer = CallResult(.done)
    do {
      for try await member in set.members {
        answer.siblings.append(String(decoding: member.bytes, as: UTF8.self))
      }
    } catch {
      return CallResult(error)
    }
    return answer
  }

  private func level(of asked: Call.Level, _ seen: SessionToken) -> Consistency {
    switch asked {
    case .linearizable: keyspace.consistency
    case .stale, .staleWithin: .one
    case .session: .session(seen)
    }
  }

  private func answer(_ receipt: Receipt) -> CallResult {
    session.withLock { $0.add(receipt) }
    var answer = CallResult(.done)
    answer.node = receipt.node
    answer.served = receipt.served
    answer.version = receipt.quorum?.version ?? 0
    return answer
  }
}

extension Client {
  /// Creates a client that can reach only `node`. The other nodes are mapped to reserved ports,
  /// which refuse connections.
  package convenience init(reaching node: Int, of ports: [UInt16], _ security: Security)
    throws(KVError)
  {
    let closed = Self.closedPorts.withLock { held in
      while held.count < ports.count, let port = try? HeldPort.next() { held.append(port) }
      return held.map(\.port)
    }
    guard closed.count >= ports.count else {
      throw KVError(.rejected, .resourceExhausted, "cannot reserve a port on loopback")
    }
    try self.init(ports: ports.indices.map { $0 + 1 == node ? ports[$0] : closed[$0] }, security)
  }

  private static let closedPorts = Locked<[HeldPort]>([])

  /// Creates a client that uses these ports instead of the addresses in the cluster map.
  convenience init(ports: [UInt16], preferring node: NodeID? = nil, _ security: Security)
    throws(KVError)
  {
    try self.init(
      endpoints: ports.enumerated().map { "\($0 + 1)=127.0.0.1:\($1)" }, security: security,
      loop: nil, seed: nil, preferredNode: node)
  }
}

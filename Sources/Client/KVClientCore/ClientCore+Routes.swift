internal import KVBase
internal import KVCommand
internal import KVWire

/// Resolving the keyspace and the route of a call.
extension ClientCore {
  /// Looks up the call's keyspace and determines which nodes can serve the call. Returns `false` if
  /// the call cannot be sent now, because it is waiting for the cluster map, has finished, or was
  /// split into sub-calls.
  mutating func resolve(
    _ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs
  ) -> Bool {
    switch calls[slot].work {
    case .map:
      calls[slot].route = .anyone
      return true
    case .routed(let request, _): return resolve(slot, to: request.destination, now, &outputs)
    case .meta:
      guard routes.hasMap else { return waitForMap(slot, now) }
      guard checkClusterVersion(slot, now, &outputs) else { return false }
      calls[slot].route = .group(0)
      return true
    case .endSessions:
      beginEndSessions(slot, now, &outputs)
      return false
    case .endSession(_, let group):
      calls[slot].route = .group(group)
      return true
    case .mutate, .get, .transaction, .readTransaction, .watch, .multiGet, .scan, .gets, .page,
      .history:
      guard let keyspace = resolveKeyspace(slot, now, &outputs),
        checkClusterVersion(slot, now, &outputs)
      else { return false }
      return resolve(slot, in: keyspace, now, &outputs)
    }
  }

  private mutating func resolve(
    _ slot: Int32, to destination: Destination, _ now: Now, _ outputs: inout ClientOutputs
  ) -> Bool {
    switch destination {
    case .anyNode: calls[slot].route = .anyone
    case .node(let node): return resolve(slot, to: node, now, &outputs)
    case .endpoint(let endpoint):
      guard let peer = peers.index(ofEndpoint: endpoint) else {
        let message = "'\(endpoint)' is not one of the client's endpoints"
        fail(slot, Failure(.invalidArgument, .none, notStarted: true, message), now, &outputs)
        return false
      }
      calls[slot].route = .peer(peer)
    case .leader(let group):
      guard routes.hasMap else { return waitForMap(slot, now) }
      calls[slot].route = .group(Int(group.rawValue))
    case .partition(let partition):
      guard resolveKeyspace(slot, now, &outputs) != nil, checkClusterVersion(slot, now, &outputs)
      else { return false }
      calls[slot].route = .group(Int(GroupID(partition: partition).rawValue))
    }
    return true
  }

  private mutating func resolve(
    _ slot: Int32, in keyspace: KeyspaceDescriptor, _ now: Now, _ outputs: inout ClientOutputs
  ) -> Bool {
    let group: Int
    switch calls[slot].work {
    case .mutate(let key, _): group = routes.group(of: key, in: keyspace)
    case .get(let key):
      if let node = calls[slot].options.onlyNode { return resolve(slot, to: node, now, &outputs) }
      group = routes.group(of: key, in: keyspace)
    case .gets(let keys, _): group = routes.group(of: keys[0], in: keyspace)
    case .page(_, let partition): group = partition + 1
    case .transaction(let transaction), .readTransaction(let transaction):
      guard let partition = keyspace.partition(of: transaction, partitions: routes.partitions)
      else {
        let message = Transaction.severalPartitionsMessage
        fail(slot, Failure(.invalidArgument, .none, notStarted: true, message), now, &outputs)
        return false
      }
      guard calls[slot].options.onlyClaims, let id = transaction.idempotencyKey else {
        group = Int(GroupID(partition: partition).rawValue)
        break
      }
      var claim = Transaction(then: [])
      claim.idempotencyKey = id
      calls[slot].work = .transaction(claim)
      group = routes.group(of: id.key, in: keyspace)
    case .history:
      guard keyspace.hasHistory else {
        // The keyspace may have been replaced by one with history.
        fetchMap(now)
        let message = keyspace.noHistoryMessage
        fail(slot, Failure(.invalidArgument, .wrongMode, notStarted: true, message), now, &outputs)
        return false
      }
      group = routes.group(of: Bytes(), in: keyspace)
    case .watch(let node, _): return resolve(slot, to: node, now, &outputs)
    case .multiGet(let keys):
      beginMultiGet(slot, keys, in: keyspace, now, &outputs)
      return false
    case .scan(let query):
      beginScan(slot, query, in: keyspace, now, &outputs)
      return false
    default: preconditionFailure("a \(calls[slot].work.name) has no keyspace")
    }
    calls[slot].route = .group(group)
    return true
  }

  /// Returns `false` if the call needs a later cluster version than the cluster map has. A node of
  /// an earlier release could not decode its request.
  private mutating func checkClusterVersion(
    _ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs
  ) -> Bool {
    guard let version = routes.clusterVersion, version < .newest,
      version < calls[slot].requiredVersion
    else { return true }
    calls[slot].mapMisses += 1
    if calls[slot].mapMisses <= ClientSettings.mapRefetches { return waitForMap(slot, now) }
    let message = TransactionRefusal.needs(calls[slot].requiredVersion).text
    fail(slot, Failure(.unimplemented, .none, notStarted: true, message), now, &outputs)
    return false
  }

  private mutating func resolve(
    _ slot: Int32, to node: NodeID, _ now: Now, _ outputs: inout ClientOutputs
  ) -> Bool {
    if let peer = peers.index(of: node) {
      calls[slot].route = .peer(peer)
      return true
    }
    guard routes.hasMap else { return waitForMap(slot, now) }
    finish(
      slot,
      .rejected(
        Failure(.notFound, .none, notStarted: true, "node \(node) is not in the cluster map")),
      now, &outputs)
    return false
  }

  /// Returns `nil` if the call is waiting for the cluster map or has failed.
  private mutating func resolveKeyspace(
    _ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs
  ) -> KeyspaceDescriptor? {
    guard let keyspace = routes.keyspace(named: calls[slot].options.keyspace), routes.hasMap
    else {
      keyspaceMissing(slot, now, &outputs)
      return nil
    }
    if calls[slot].keyspace != keyspace.id, calls[slot].keyspace != .system {
      guard switchKeyspace(slot, now, &outputs) else { return nil }
    }
    calls[slot].keyspace = keyspace.id
    calls[slot].mode = keyspace.mode
    guard var problem = calls[slot].problem(in: keyspace) else {
      guard let planned = calls[slot].options.plannedKeyspace, planned != keyspace.id else {
        return keyspace
      }
      fetchMap(now)
      let message = "keyspace '\(keyspace.name)' was replaced; retry"
      fail(slot, Failure(.notFound, .unknownKeyspace, notStarted: true, message), now, &outputs)
      return nil
    }
    // The caller may have forgotten to name a keyspace, so explain how to select one.
    if keyspace.name == "default" {
      problem +=
        "; 'default' is \(keyspace.mode == .cp ? "a cp" : "an ap") keyspace (in kvctl, select"
      problem += " another with -k NAME)"
      // A restore may have changed its mode since the map was fetched.
      if keyspace.mode == .cp, routes.view?.map.hasHadAPKeyspace == false { fetchMap(now) }
    }
    fail(slot, Failure(.invalidArgument, .wrongMode, notStarted: true, problem), now, &outputs)
    return nil
  }

  /// Handles a call whose keyspace was dropped and created again, possibly in other partitions.
  /// Returns `true` if the call can start over in the new keyspace. A part cannot, because its
  /// parent has divided the work by the old keyspace's partitions, so the parent starts over.
  private mutating func switchKeyspace(
    _ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs
  ) -> Bool {
    if let parent = calls[slot].parent, calls.isLive(parent), startOver(parent.slot) {
      return false
    }
    guard calls[slot].parent == nil, calls[slot].attempts.uncertain == 0 else {
      let message = "keyspace '\(calls[slot].options.keyspace)' was dropped"
      fail(slot, Failure(.notFound, .unknownKeyspace, notStarted: true, message), now, &outputs)
      return false
    }
    // A sequence number is valid only in the group for which it was assigned.
    if let ticket = calls[slot].ticket.take() { release(ticket) }
    return true
  }

  private mutating func keyspaceMissing(_ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs) {
    if routes.hasMap { calls[slot].mapMisses += 1 }
    guard calls[slot].mapMisses > ClientSettings.mapRefetches else {
      _ = waitForMap(slot, now)
      return
    }
    let name = calls[slot].options.keyspace
    let failure = Failure(
      .notFound, .unknownKeyspace, notStarted: true,
      "keyspace '\(name)' does not exist; list keyspaces with 'kvctl keyspace ls' or create it with"
        + " 'kvctl keyspace create'")
    fail(slot, failure, now, &outputs)
  }
}

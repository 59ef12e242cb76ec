internal import KVBase
internal import KVCommand
internal import KVWire

/// Looks up the keyspace of a call, and determines which nodes can serve the call.
enum CallRouter {
  /// Sets the call's route and returns `nil`, or returns a step if the call cannot be sent yet.
  static func resolve(_ call: inout Call, in cluster: inout KnownCluster) -> CallStep? {
    switch call.work {
    case .map: call.route = .anyone
    case .meta:
      guard cluster.routes.hasMap else { return .awaitMap }
      if let step = checkVersion(&call, cluster.routes.clusterVersion) { return step }
      call.route = .group(0)
    case .routed(let request, _): return resolve(&call, to: request.destination, in: &cluster)
    case .endSessions: return .endSessions
    case .endSession(_, let group): call.route = .group(group)
    case .mutate, .get, .transaction, .readTransaction, .watch, .multiGet, .scan, .gets, .page,
      .history, .cut:
      return resolveInKeyspace(&call, in: &cluster)
    }
    return nil
  }

  private static func resolve(
    _ call: inout Call, to destination: Destination, in cluster: inout KnownCluster
  ) -> CallStep? {
    switch destination {
    case .anyNode: call.route = .anyone
    case .node(let node):
      guard let peer = cluster.peers.index(of: node) else {
        guard cluster.routes.hasMap else { return .awaitMap }
        return .refuse(.notFound, .none, "node \(node) is not in the cluster map")
      }
      call.route = .peer(peer)
    case .endpoint(let address):
      guard let peer = cluster.peers.index(ofEndpoint: address) else {
        return .refuse(.invalidArgument, .none, "'\(address)' is not one of the client's endpoints")
      }
      call.route = .peer(peer)
    case .leader(let group):
      guard cluster.routes.hasMap else { return .awaitMap }
      call.route = .group(Int(group.rawValue))
    case .partition(let partition):
      if let step = resolveInKeyspace(&call, in: &cluster) { return step }
      call.route = .group(Int(GroupID(partition: partition).rawValue))
    }
    return nil
  }

  private static func resolveInKeyspace(_ call: inout Call, in cluster: inout KnownCluster)
    -> CallStep?
  {
    guard let keyspace = cluster.routes.keyspace(named: call.options.keyspace),
      cluster.routes.hasMap
    else {
      if cluster.routes.hasMap { call.mapMisses += 1 }
      guard call.mapMisses > ClientSettings.mapRefetches else { return .awaitMap }
      if cluster.routes.view?.map.hasUnknownKeyspaces == true {
        return .refuse(
          .unimplemented, .wrongMode,
          "keyspace '\(call.options.keyspace)' does not exist, or has a mode that this client does"
            + " not know: check the name, or upgrade the client")
      }
      return .refuse(
        .notFound, .unknownKeyspace,
        "keyspace '\(call.options.keyspace)' does not exist; list keyspaces with 'kvctl keyspace"
          + " ls' or create it with 'kvctl keyspace create'")
    }
    guard call.keyspace == keyspace.id || call.keyspace == .system else { return .switchKeyspace }
    call.keyspace = keyspace.id
    call.mode = keyspace.mode
    if let problem = call.problemWithMode(keyspace.apSettings.conflict) {
      return wrongMode(call, problem, in: keyspace)
    }
    if let step = checkVersion(&call, cluster.routes.clusterVersion) { return step }
    if let planned = call.options.plannedKeyspace, planned != keyspace.id {
      cluster.routes.needsMap = true
      return .refuse(.notFound, .unknownKeyspace, "keyspace '\(keyspace.name)' was replaced; retry")
    }
    return selectGroup(&call, of: keyspace, in: &cluster)
  }

  private static func selectGroup(
    _ call: inout Call, of keyspace: KeyspaceDescriptor, in cluster: inout KnownCluster
  ) -> CallStep? {
    if let holder = call.holder { return resolve(&call, to: .node(holder), in: &cluster) }
    let group: Int
    switch call.work {
    case .mutate(let key, _):
      group = cluster.routes.group(of: key, in: keyspace)
      if keyspace.mode == .ap {
        return routeWrite(&call, to: group, keyspace.apSettings, &cluster.routes)
      }
    case .get(let key):
      if let node = call.options.onlyNode { return resolve(&call, to: .node(node), in: &cluster) }
      group = cluster.routes.group(of: key, in: keyspace)
    case .gets(let keys, _): group = cluster.routes.group(of: keys[0], in: keyspace)
    case .page(let scan, let partition):
      // The request has the caller's keyspace ID, so it cannot follow the name.
      if scan.keyspace != keyspace.id, cluster.routes.hasDropped(scan.keyspace) {
        return .fail(call.keyspaceDropped)
      }
      group = partition + 1
    case .routed: return nil  // Its destination names the group.
    case .transaction(let transaction), .readTransaction(let transaction):
      return route(&call, of: transaction, in: keyspace, &cluster.routes)
    case .history:
      guard keyspace.hasHistory else {
        return unsuitable(call, .wrongMode, keyspace.noHistoryMessage)
      }
      group = cluster.routes.group(of: Bytes(), in: keyspace)
    case .watch(let node, _): return resolve(&call, to: .node(node), in: &cluster)
    case .multiGet, .cut: return .split(keyspace)
    case .scan(let query):
      // The token may come from a client that already knows a new keyspace of this name.
      let token = query.token.flatMap { try? PageToken(decoding: $0) }
      if let token, token.keyspace > keyspace.id, !call.hasAwaitedMap { return .awaitMap }
      return .split(keyspace)
    default: preconditionFailure("a \(call.work.name) has no keyspace")
    }
    call.route = .group(group)
    return nil
  }

  /// Routes a transaction to its only partition, or to its coordinator.
  private static func route(
    _ call: inout Call, of transaction: Transaction, in keyspace: KeyspaceDescriptor,
    _ routes: inout RouteTable
  ) -> CallStep? {
    let partition = keyspace.partition(of: transaction, partitions: routes.partitions)
    call.spansPartitions = partition == nil
    let group: GroupID
    if let partition {
      group = GroupID(partition: partition)
    } else {
      let plan = keyspace.plan(of: transaction, partitions: routes.partitions)
      if let problem = plan.problem { return unsuitable(call, .none, problem) }
      group = plan.coordinator
    }
    call.route = .group(Int(group.rawValue))
    guard call.options.onlyClaims, let id = transaction.idempotencyKey else { return nil }
    var claim = Transaction(then: [])
    claim.idempotencyKey = id
    call.work = .transaction(claim)
    call.route = .group(routes.group(of: id.key, in: keyspace))
    return nil
  }

  /// Routes an ap write. No reply tells a client that a keyspace has become sloppy, so a write
  /// checks the map before it fails, and regularly before it leaves the preferred node.
  private static func routeWrite(
    _ call: inout Call, to group: Int, _ settings: APSettings, _ routes: inout RouteTable
  ) -> CallStep? {
    let failure = call.checksSloppy ? call.lastFailure.take() : nil
    call.checksSloppy = false
    let isAtOne = call.isWriteAtOne(default: settings.level)
    if isAtOne, settings.isSloppy {
      call.route = .holders(group: group)
      return nil
    }
    if let failure { return .fail(failure) }
    if isAtOne, routes.omitsPreferredNode(group), !call.hasAwaitedMap, call.attempts.count == 0,
      call.began > routes.fetchedAt + ClientLimits.localMapAge
    {
      call.checksSloppy = true
      return .awaitMap
    }
    call.route = .group(group)
    return nil
  }

  /// Returns a step if the call needs a later cluster version than the cluster map has. A node of
  /// an earlier release could not decode its request.
  private static func checkVersion(_ call: inout Call, _ version: ClusterVersion?) -> CallStep? {
    guard let version, version < .newest else { return nil }
    if version < .sixth { call.options.expiryMilliseconds = nil }
    // A node that awaits the raise to the oldest served version makes the call wait.
    guard max(version, .oldestServed) < call.requiredVersion else { return nil }
    switch call.work {
    case .transaction(let own) where own.comparesDecimals,
      .readTransaction(let own) where own.comparesDecimals:
      let text: String = TransactionRefusal.text(
        needing: .sixth, for: "comparing a value with a number")
      return tooEarly(
        &call,
        text + "; until then, use \"number\" for integers, or quote the value to compare bytes")
    case .meta(.createKeyspace(_, _, let settings)):
      return settings.problem(at: version).map { tooEarly(&call, $0) }
    default: break
    }
    return tooEarly(&call, TransactionRefusal.text(needing: call.requiredVersion))
  }

  private static func tooEarly(_ call: inout Call, _ problem: String) -> CallStep {
    call.mapMisses += 1
    if call.mapMisses <= ClientSettings.mapRefetches { return .awaitMap }
    return .refuse(.unimplemented, .none, problem)
  }

  /// Refuses a call that does not suit its keyspace. No node sees such a call, so only a new map
  /// can reveal that another keyspace has taken the name.
  private static func unsuitable(_ call: Call, _ reason: Reason, _ problem: String) -> CallStep {
    call.hasAwaitedMap ? .refuse(.invalidArgument, reason, problem) : .awaitMap
  }

  private static func wrongMode(_ call: Call, _ problem: String, in keyspace: KeyspaceDescriptor)
    -> CallStep
  {
    guard call.hasAwaitedMap else { return .awaitMap }
    var failure = Failure(.invalidArgument, .wrongMode, notStarted: true, problem)
      .advising(call.contextRemedy(in: keyspace))
    failure.message += advice(for: keyspace)
    return .fail(failure)
  }

  /// The caller may have forgotten to name a keyspace, so this explains how to select one.
  private static func advice(for keyspace: KeyspaceDescriptor) -> String {
    guard keyspace.name == "default" else { return "" }
    return "; 'default' is \(keyspace.mode == .cp ? "a cp" : "an ap") keyspace (in kvctl, select"
      + " another with -k NAME)"
  }
}

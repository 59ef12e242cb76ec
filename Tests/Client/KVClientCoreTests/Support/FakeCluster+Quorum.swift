import KVBase
import KVClientCore
import KVCommand
import KVLeaderless
import KVWire

/// The records of all ap keyspaces. Every replica responds from this single copy.
struct FakeQuorum {
  var values: [Bytes: [VersionedValue]] = [:]
  /// The clock that every response reports.
  var clock = HybridTime(milliseconds: 1_700_000_000_000)
  /// The failure that a node returns instead of executing a request.
  var refusals: [NodeID: Failure] = [:]
}

extension FakeCluster {
  /// Adds an ap keyspace to the map.
  func addQuorumKeyspace(_ name: String, _ settings: APSettings = APSettings()) {
    let id = view.map.nextKeyspace
    view.map.keyspaces.append(
      KeyspaceDescriptor(id: id, name: name, mode: .ap, apSettings: settings))
    view.map.nextKeyspace = KeyspaceID(id.rawValue + 1)
  }

  /// Returns `nil` if the request is not for an ap keyspace.
  func quorumAnswer(_ node: NodeID, _ request: Request) -> Reply? {
    let id: KeyspaceID?
    switch request.body {
    case .mutate(let command, _): id = command.target?.keyspace
    case .read(let read): id = read.keyspace
    case .map, .admin, .watch, .redis:
      id = nil
    }
    guard let id, let keyspace = view.map.keyspace(id), keyspace.mode == .ap else { return nil }
    if let refusal = quorum.refusals[node] { return .failed(refusal) }
    let told = request.apOptions?.clock ?? .zero
    quorum.clock = max(quorum.clock, told).next
    switch request.body {
    case .mutate(let command, _):
      return write(node, command, request.apOptions ?? .none, keyspace.apSettings)
    case .read(.get(_, let key)):
      let found = found(key)
      return .values(
        found, quorumReceipt(node, key, request, found.values.last?.version ?? .zero))
    case .read(.multiGet(_, let keys)):
      return .valuesOfKeys(keys.map { found($0) }, quorumReceipt(node, keys[0], request, .zero))
    case .read(.scan(let scan)):
      let keys = quorum.values.keys.filter { key in
        group(of: key) == request.group && key >= scan.from && scan.to.map { key < $0 } ?? true
      }.sorted()
      let limit = min(scan.limit, pageLimit)
      return .keyPage(
        keys.prefix(limit).map { FoundKey(key: $0, found: found($0)) }, more: keys.count > limit,
        quorumReceipt(node, Bytes(), request, .zero))
    case .read(.pending(let plain)):
      var request = request
      request.body = .read(plain)
      return quorumAnswer(node, request)
    case .map, .admin, .watch, .redis, .read(.transaction), .read(.history):
      return nil
    }
  }

  private func found(_ key: Bytes) -> FoundValues {
    let values = quorum.values[key] ?? []
    let context = VersionContext(
      live: values.map(\.version), seen: SeenVersions(), stableTime: .zero)
    return FoundValues(values: values, context: context.encoded(for: KeyName(.default, key)))
  }

  private func write(
    _ node: NodeID, _ command: Command, _ terms: APRequestOptions, _ settings: APSettings
  ) -> Reply {
    guard case .mutate(_, let key, let mutation) = command.body else {
      preconditionFailure("\(command) in an ap keyspace")
    }
    let version = Version(time: quorum.clock, replica: ReplicaID(node: node))
    var values = settings.conflict == .siblings ? quorum.values[key] ?? [] : []
    if let bytes = terms.context,
      let context = try? VersionContext(decoding: bytes, for: KeyName(.default, key))
    {
      values.removeAll { context.live.contains($0.version) }
    }
    if case .put(let put) = mutation {
      let expiry = terms.timeToLive.map { quorum.clock.adding(milliseconds: $0.milliseconds) }
      values.append(VersionedValue(version, put.value, expiry: expiry ?? .zero))
    }
    quorum.values[key] = values
    return .stored(
      APReceipt(
        level: .quorum, node: node, partition: group(of: key).partition ?? PartitionID(0),
        version: version, clock: quorum.clock, responders: [node]))
  }

  private func quorumReceipt(
    _ node: NodeID, _ key: Bytes, _ request: Request, _ version: Version
  ) -> APReceipt {
    APReceipt(
      level: request.consistency ?? .quorum, node: node,
      partition: (request.group ?? group(of: key)).partition ?? PartitionID(0), version: version,
      clock: quorum.clock, responders: [node])
  }
}

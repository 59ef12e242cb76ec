internal import KVBase
internal import KVClusterReports
internal import KVCommand
internal import KVJSONForms
internal import KVLoop
internal import KVWire

struct NodeAlarm: Sendable {
  var node: NodeID
  var alarm: Alarm
}

/// The result of one collection. docs/operating/dashboard.md describes its JSON.
struct Overview: Sendable {
  /// The node that collected the overview, if it has identified itself.
  var node: NodeID?
  var status: ClusterStatus
  var alarms: [NodeAlarm] = []
  var sagas = SagaSurvey()
  var sizes = KeyspaceSizes()
  var certificateExpiries: [NodeID: UInt64] = [:]
  /// Why the cluster map could not be refreshed.
  var problem: String?

  func json() -> JSON {
    let map = status.view.map
    let summary = status.json()
    let fullNodes = alarms.filter { [.diskFull, .diskStalled].contains($0.alarm.kind) }.map(\.node)
    let availability = Availability(status, fullNodes: fullNodes)
    let moves = MovesListing(status)
    let keyspaces = map.keyspaces.map { keyspace in
      let own = keyspace.pinnedPartition.map {
        Availability(status, fullNodes: fullNodes, pinned: $0)
      }
      let shares = (own ?? availability).json(of: keyspace)
      let members = keyspace.jsonMembers + sizes.jsonMembers(of: keyspace.id)
      return JSON.object(members + [.init("availability", shares)])
    }
    let metaLeader: NodeID? = status.leaders[0]
    let hints: [JSON] = HintList(status.rows).hints.map { $0.hints.json(keptBy: $0.keeper) }
    let alarms: [JSON] = alarms.map {
      JSON.object($0.alarm.jsonMembers).adding("node", $0.node.json)
    }
    var members: [JSON.Member] = [
      .init("node", node?.json ?? .null),
      .init("collected_ms", .unsigned(SystemClock.wallMilliseconds())),
      .init("verdict", Verdict(self, availability).json),
      .init("problem", problem.map(JSON.text) ?? .null),
    ]
    for name in [
      "cluster", "epoch", "replication", "holder_advice", "leaders_gathered_on",
      "leaders_gathered_in", "waiting_sagas",
    ] {
      members.append(.init(name, summary[name] ?? .null))
    }
    members += [
      .init("cluster_version", .unsigned(UInt64(map.version.rawValue))),
      .init("meta_leader", metaLeader?.json ?? .null), .init("nodes", nodes(summary)),
      .init("partitions", RingListing(status, listsPartitions: true).json()),
      .init("keyspaces", .array(keyspaces)), .init("hints", .array(hints)),
      .init("held_writes", .array(HolderStatus(status).json)),
      .init("moves", moves.json().adding("obstacles", .array(moves.obstacles.map(JSON.text)))),
      .init("sagas", sagas.json(now: .now)), .init("alarms", .array(alarms)),
    ]
    return .object(members)
  }

  private func nodes(_ summary: JSON) -> JSON {
    guard case .array(let nodes)? = summary["nodes"] else { return .array([]) }
    return .array(
      zip(nodes, status.rows).map { json, row in
        let free = row.report?.replicas.freeBytes ?? 0
        let expiry = certificateExpiries[row.node.node]
        // A node reports 0 until it has measured its disk.
        let isMeasured = free > 0 || row.report?.replicas.partitionBytes.isEmpty == false
        return json.adding(
          "membership", .text(row.node.isExpected ? "expected" : "\(row.node.state)")
        )
        .adding("free_bytes", isMeasured ? .unsigned(free) : .null)
        .adding("certificate_expires_ms", expiry.map(JSON.unsigned) ?? .null)
      })
  }

  /// The JSON of a node that has no cluster map, for example before bootstrap.
  static func json(withoutMap own: EndpointStatus.Row) -> JSON {
    let verdict = Verdict(
      own.report == nil ? .unavailable : .starting, "No cluster map: \(own.reason)")
    return .object([
      "node": own.report?.node.json ?? .null,
      "collected_ms": .unsigned(SystemClock.wallMilliseconds()), "verdict": verdict.json,
      "problem": .text(own.reason), "cluster": .null,
      "nodes": EndpointStatus(rows: [own]).json()["nodes"] ?? .array([]),
    ])
  }
}

extension JSON {
  fileprivate func adding(_ name: String, _ value: JSON) -> JSON {
    guard case .object(let members) = self else { return self }
    return .object(members + [Member(name, value)])
  }
}

internal import KVWire

/// The calls that the etcd port serves. The raw value is the gRPC path.
package enum EtcdMethod: String, CaseIterable, Sendable {
  case range = "/etcdserverpb.KV/Range"
  case put = "/etcdserverpb.KV/Put"
  case delete = "/etcdserverpb.KV/DeleteRange"
  case transaction = "/etcdserverpb.KV/Txn"
  case compact = "/etcdserverpb.KV/Compact"
  case watch = "/etcdserverpb.Watch/Watch"
  case grant = "/etcdserverpb.Lease/LeaseGrant"
  case revoke = "/etcdserverpb.Lease/LeaseRevoke"
  case keepAlive = "/etcdserverpb.Lease/LeaseKeepAlive"
  case timeToLive = "/etcdserverpb.Lease/LeaseTimeToLive"
  case leases = "/etcdserverpb.Lease/LeaseLeases"
  case lock = "/v3lockpb.Lock/Lock"
  case unlock = "/v3lockpb.Lock/Unlock"
  case campaign = "/v3electionpb.Election/Campaign"
  case proclaim = "/v3electionpb.Election/Proclaim"
  case leader = "/v3electionpb.Election/Leader"
  case observe = "/v3electionpb.Election/Observe"
  case resign = "/v3electionpb.Election/Resign"
  case authenticate = "/etcdserverpb.Auth/Authenticate"
  case authStatus = "/etcdserverpb.Auth/AuthStatus"
  case members = "/etcdserverpb.Cluster/MemberList"
  case status = "/etcdserverpb.Maintenance/Status"
  case alarm = "/etcdserverpb.Maintenance/Alarm"
  case defragment = "/etcdserverpb.Maintenance/Defragment"
  case checkHealth = "/grpc.health.v1.Health/Check"
  case watchHealth = "/grpc.health.v1.Health/Watch"

  /// The method in the gateway. The path follows `/v3/`.
  package var gateway: (path: String, request: Schema, response: Schema)? {
    switch self {
    case .range: ("kv/range", .range, .rangeResult)
    case .put: ("kv/put", .put, .putResult)
    case .delete: ("kv/deleterange", .delete, .deleteResult)
    case .transaction: ("kv/txn", .transaction, .transactionResult)
    case .compact: ("kv/compaction", ["revision": .signed, "physical": .flag], .done)
    case .watch: ("watch", .watch, .events)
    case .grant: ("lease/grant", ["TTL": .signed, "ID": .signed], .lease)
    case .revoke: ("lease/revoke", .leaseID, .done)
    case .keepAlive: ("lease/keepalive", .leaseID, .lease)
    case .timeToLive: ("lease/timetolive", ["ID": .signed, "keys": .flag], .lease)
    case .leases: ("lease/leases", [:], .leases)
    case .lock: ("lock/lock", ["name": .bytes, "lease": .signed], .locked)
    case .unlock: ("lock/unlock", ["key": .bytes], .done)
    case .campaign: ("election/campaign", .campaign, .elected)
    case .proclaim: ("election/proclaim", .proclamation, .done)
    case .leader: ("election/leader", ["name": .bytes], .leader)
    case .observe: ("election/observe", ["name": .bytes], .leader)
    case .resign: ("election/resign", .proclamation, .done)
    case .authenticate: ("auth/authenticate", ["name": .text, "password": .text], .token)
    case .authStatus: ("auth/status", [:], .authStatus)
    case .members: ("cluster/member/list", ["linearizable": .flag], .members)
    case .status: ("maintenance/status", [:], .status)
    case .alarm: ("maintenance/alarm", .alarm, .alarms)
    case .defragment: ("maintenance/defragment", [:], .done)
    case .checkHealth, .watchHealth: nil
    }
  }

  package var streamsRequests: Bool { self == .watch || self == .keepAlive }

  /// The commands that replace the calls whose gRPC or gateway paths have these prefixes.
  private static let replacements: [(grpc: String, gateway: String, command: String)] = [
    ("Maintenance/Snapshot", "maintenance/snapshot", "backup create"),
    ("Maintenance/Hash", "maintenance/hash", "verify"),
    ("Maintenance/MoveLeader", "maintenance/transfer-leadership", "leader move"),
    ("Maintenance/Downgrade", "maintenance/downgrade", "upgrade"),
    ("Cluster/", "cluster/", "members"), ("Auth/User", "auth/user/", "user"),
    ("Auth/Role", "auth/role/", "role"), ("Auth/", "auth/", "auth"),
  ]

  /// The error for a gRPC or gateway path that has no method.
  package static func unimplemented(_ path: String) -> EtcdError {
    let replacement = replacements.first {
      path.hasPrefix("/etcdserverpb.\($0.grpc)") || path.hasPrefix($0.gateway)
    }
    let remedy = replacement.map { ": use 'kvctl \($0.command)'" } ?? ""
    return EtcdError(.unimplemented, "kvstore does not implement this call\(remedy)")
  }
}

internal import KVBase
internal import KVWire

/// A node's alarm for which etcd has a type.
struct EtcdAlarm: Equatable {
  /// The raw values are those of etcd's `AlarmType`.
  enum Kind: Int64, CaseIterable {
    case noSpace = 1
    case corrupt

    var name: String { self == .noSpace ? "NOSPACE" : "CORRUPT" }
  }

  let node: NodeID
  let kind: Kind

  /// The form in the errors of Status. etcd's also ends with a space.
  var text: String { "memberID:\(node.rawValue) alarm:\(kind.name) " }

  static func all(in reports: [HealthReport]) -> [EtcdAlarm] {
    Kind.allCases.flatMap { kind in
      let cause: Alarm.Kind = kind == .noSpace ? .diskFull : .divergence
      let affected = reports.filter { $0.alarms.contains { $0.kind == cause } }
      return affected.map(\.node).sorted().map { EtcdAlarm(node: $0, kind: kind) }
    }
  }

  /// Returns the alarms that fail the probes of `node`. Unlike in etcd, a full disk stops no write
  /// while a majority of the replicas has space, so it then affects only its own node's probes.
  static func affecting(_ node: NodeID, in reports: [HealthReport], replicas: [NodeID])
    -> [EtcdAlarm]
  {
    let alarms = all(in: reports)
    let withSpace = replicas.count { !alarms.contains(EtcdAlarm(node: $0, kind: .noSpace)) }
    let acceptsWrites = withSpace > replicas.count / 2
    return alarms.filter { $0.kind == .corrupt || $0.node == node || !acceptsWrites }
  }
}

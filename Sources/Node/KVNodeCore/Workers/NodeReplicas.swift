internal import KVBase
internal import KVCPEngine
internal import KVWire

/// The status of the cp replicas of all workers.
struct NodeReplicas {
  let own: CPEngine
  let others: [WorkerSummary]

  var groups: [NodeReport.Group] {
    guard !others.isEmpty else { return own.groupReports }
    return (own.groupReports + others.flatMap(\.groups)).sorted { $0.group < $1.group }
  }

  var counts: (all: Int, withLeader: Int) {
    let reports = others.flatMap(\.groups)
    let withLeader = reports.count { $0.leader != NodeID(0) }
    return (own.groupCount + reports.count, own.groupsWithLeader + withLeader)
  }

  var lowestVersion: ClusterVersion? {
    ([own.lowestVersion] + others.map(\.lowestVersion)).compactMap { $0 }.min()
  }

  var statistics: CPStatistics { others.reduce(into: own.statistics) { $0.add($1.statistics) } }

  func leaders(of count: Int) -> [NodeID] {
    var leaders = own.leaders(of: count)
    for report in others.flatMap(\.groups) where report.group.rawValue < count {
      leaders[Int(report.group.rawValue)] = report.leader
    }
    return leaders
  }
}

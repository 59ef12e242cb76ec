internal import KVAPEngine
internal import KVBase
internal import KVCPEngine
internal import KVNodeContract
internal import KVWire

/// The status of the replicas of all workers: a copy of the host's worker, and the latest summaries
/// of the others.
struct NodeReplicas {
  private let own: CPEngine
  /// This engine includes the summaries of the other workers in its reports.
  private let ap: APEngine
  private let verifier: Verifier
  private let turn: CPTurn
  /// The load of the host's worker.
  let load: LoadSampler
  let others: [WorkerSummary]
  /// Whether `others` has all replicas of the other workers.
  let areKnown: Bool

  init(
    _ cp: CPEngine, _ ap: APEngine, _ verifier: Verifier, in turn: CPTurn, load: LoadSampler,
    others: [WorkerSummary], areKnown: Bool
  ) {
    own = cp
    self.ap = ap
    self.verifier = verifier
    self.turn = turn
    self.load = load
    self.others = others
    self.areKnown = areKnown
  }

  var status: NodeStatus { turn.status }
  var timerReport: NodeReport.Timers { own.timerReport }
  var apReport: APReport { ap.report }
  var apAlarms: [Alarm] { ap.alarms }
  var holderReport: HolderReport? { ap.holderReport }
  var scrubbedRecords: UInt64 { ap.scrubbedRecords }
  var divergenceAlarm: Alarm? { verifier.alarm(with: others.flatMap(\.divergences)) }
  var catchUps: CatchUpStatus { others.reduce(into: turn.shared.catchUps) { $0.add($1.catchUps) } }

  var receivedBytes: UInt64 {
    others.reduce(turn.receiveBudget.receivedBytes) { $0 + $1.receivedBytes }
  }

  var ledGroups: [GroupID] { groups.filter { $0.role == .leader }.map(\.group) }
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

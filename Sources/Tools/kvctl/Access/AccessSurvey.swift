internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVWire

/// The nodes' responses to a request for the caller's own entry in the access table.
struct AccessSurvey: Sendable {
  struct Row: Sendable {
    let node: NodeID
    let result: Result<AccessReport, KVError>

    init(_ node: NodeID, _ outcome: Outcome) {
      self.node = node
      result =
        if case .access(let report) = outcome { .success(report) } else {
          .failure(KVError(outcome))
        }
    }

    var report: AccessReport? { if case .success(let report) = result { report } else { nil } }
    var error: KVError? { if case .failure(let error) = result { error } else { nil } }
    var isDenied: Bool { error?.kind == .permissionDenied }
    var hasTimedOut: Bool { error?.kind == .deadlineExceeded }
  }

  let rows: [Row]

  /// The report with the highest epoch, or `nil` if no node has sent one.
  var newest: (node: NodeID, report: AccessReport)? {
    rows.compactMap { row in row.report.map { (row.node, $0) } }.max { $0.1.epoch < $1.1.epoch }
  }

  /// The error for a survey without any report.
  var failure: KVError {
    (rows.first(where: \.isDenied) ?? rows.first)?.error
      ?? KVError(.rejected, .unavailable, "the cluster has no members yet; retry")
  }
}

/// Determines from repeated surveys which nodes have applied a change of the access table.
///
/// The leader that committed the change has applied it, so its epoch is the one to wait for. If the
/// change has ended the caller's access, the leader refuses the query instead. Another node's
/// refusal then shows that it has applied the change too.
struct AccessConfirmation {
  private let leader: NodeID
  /// Whether a node must also have saved the change, so that a crash cannot undo it there.
  private let needsSaving: Bool
  /// The leader's first report after the change.
  private(set) var report: AccessReport?
  private var isDeniedByLeader = false
  private var unreachable: Set<NodeID> = []
  /// The members that are not known to have applied the change.
  private(set) var unconfirmed: [NodeID]

  init(members: [NodeID], leader: NodeID, needsSaving: Bool) {
    self.leader = leader
    self.needsSaving = needsSaving
    unconfirmed = members.sorted()
  }

  /// The nodes of the next survey. It is empty if waiting cannot confirm any further node.
  var nodesToQuery: [NodeID] {
    let pending: [NodeID] = unconfirmed.filter { !unreachable.contains($0) }
    let lacksEpoch: Bool = report == nil && !isDeniedByLeader && unreachable.contains(leader)
    return pending.isEmpty || lacksEpoch ? [] : [leader] + pending.filter { $0 != leader }
  }

  /// - Parameter retriesFailures: Whether a node whose query has failed is queried again.
  mutating func add(_ survey: AccessSurvey, retriesFailures: Bool = false) {
    if let row = survey.rows.first(where: { $0.node == leader }) {
      report = report ?? row.report
      isDeniedByLeader = isDeniedByLeader || row.isDenied
    }
    for row in survey.rows {
      if row.error != nil, !row.isDenied, !row.hasTimedOut, !retriesFailures {
        unreachable.insert(row.node)
      }
      let hasEpoch = report.flatMap { wanted in row.report.map { $0.epoch >= wanted.epoch } }
      if needsSaving, row.report?.isSaving == true { continue }
      if hasEpoch == true || row.isDenied && isDeniedByLeader {
        unconfirmed.removeAll { $0 == row.node }
      }
    }
  }
}

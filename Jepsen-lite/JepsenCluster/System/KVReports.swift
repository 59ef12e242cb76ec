internal import JepsenHistory
internal import JepsenSupport
internal import KVBase
internal import KVWire

/// Checks on status reports that were collected from several nodes at about the same time.
struct KVReports {
  private let reports: [NodeReport]
  /// Required number of replicas per group, or 0 if unknown.
  private let expectedCopies: Int
  /// For each group in order, the state reported by each node that has a replica.
  private let groups: [(group: GroupID, copies: [(node: NodeID, state: NodeReport.Group)])]

  init(_ reports: [NodeReport], copies expected: Int = 0) {
    self.reports = reports
    expectedCopies = expected
    var copies: [GroupID: [(node: NodeID, state: NodeReport.Group)]] = [:]
    for report in reports {
      for group in report.groups { copies[group.group, default: []].append((report.node, group)) }
    }
    groups = copies.keys.sorted().map { ($0, copies[$0] ?? []) }
  }

  /// Queries the nodes until each final check has passed once, or replicas have diverged.
  static func verdicts(
    _ wait: ClusterWait, query: () async -> (KVReports, silent: [Int], mapped: [[NodeID]])
  ) async -> [Verdict] {
    var found: [Verdict] = []
    let divergence = await wait.poll { () async -> Verdict? in
      let (all, silent, mapped) = await query()
      var latest = [all.convergence, all.agreement, all.placement(mapped)].map { Verdict($0) }
      for at in latest.indices {
        if !found.isEmpty, found[at].status == .passed {
          latest[at] = found[at]
        } else if !silent.isEmpty {
          latest[at].status = .unknown
          latest[at].text = "can't check: no status was reported by \(nodeList(silent))"
        }
      }
      found = latest
      return all.hasUnequalDigests ? Verdict(all.convergence) : nil
    } until: {
      $0 != nil || found.allSatisfy { $0.status == .passed }
    }
    guard let divergence else { return found.map(wait.conclude) }
    // The other checks have not had their time, so their failures mean nothing.
    return [divergence] + found.dropFirst().filter { $0.status == .passed }
  }

  /// Describes a leadership problem. `nil` if every group has one leader that all of its replicas
  /// know.
  var leaderProblem: String? {
    if groups.isEmpty { return "no node reported any replicas" }
    for (group, copies) in groups {
      let leaders = copies.filter { $0.state.role == .leader }
      guard leaders.count == 1 else {
        return "group \(group.rawValue) has \(leaders.count) leaders"
      }
      for copy in copies where copy.state.leader != leaders[0].node {
        return "node \(copy.node.rawValue) does not know that node \(leaders[0].node.rawValue) "
          + "leads group \(group.rawValue)"
      }
    }
    return nil
  }

  /// For each group, the highest commit index that a leader reports.
  var committed: [GroupID: LogIndex] {
    var found: [GroupID: LogIndex] = [:]
    for (group, copies) in groups {
      found[group] = copies.filter { $0.state.role == .leader }.map(\.state.commit).max()
    }
    return found
  }

  /// Whether two replicas have the same applied index but different state digests. Such replicas
  /// have diverged, so there is no point in waiting for them to converge.
  var hasUnequalDigests: Bool { unequal != nil }

  private var unequal: String? {
    for (group, copies) in groups {
      for copy in copies.dropFirst() {
        for other in copies
        where other.state.applied == copy.state.applied && other.state.digest != copy.state.digest {
          return "nodes \(other.node.rawValue) and \(copy.node.rawValue) have both applied "
            + "\(copy.state.applied.rawValue) entries of group \(group.rawValue), "
            + "but their digests differ"
        }
      }
    }
    return nil
  }

  /// Describes a group that has too few replicas, if there is one.
  private var missing: String? {
    if groups.isEmpty { return "no node reported any replicas" }
    let short = groups.first { $0.copies.count < expectedCopies }
    return short.map {
      "group \($0.group.rawValue) has only \($0.copies.count) of \(expectedCopies) replicas, on "
        + $0.copies.map { "n\($0.node.rawValue)" }.joined(separator: ", ")
    }
  }

  var convergence: Inspection {
    let name = "all replicas equal"
    if let problem = unequal ?? missing { return Inspection(name, isPassed: false, text: problem) }
    for (group, copies) in groups
    where !copies.allSatisfy({ $0.state.applied == copies[0].state.applied }) {
      let applied = copies.map { "n\($0.node.rawValue): \($0.state.applied.rawValue)" }
      return Inspection(
        name, isPassed: false,
        text: "the replicas of group \(group.rawValue) did not reach the same applied index: "
          + applied.joined(separator: ", "))
    }
    let entries = groups.reduce(UInt64(0)) { $0 + ($1.copies.first?.state.applied.rawValue ?? 0) }
    return Inspection(
      name, isPassed: true,
      text: "\(reports.count) nodes, \(groups.count) groups, \(entries) entries: all replicas of "
        + "each group have the same applied index and digest")
  }

  /// Checks that no replica is missing or left over. `mapped` lists each group's nodes according to
  /// the cluster map.
  func placement(_ mapped: [[NodeID]]) -> Inspection {
    let name = "replicas are where the map says"
    guard !mapped.isEmpty else {
      return Inspection(
        name, isPassed: false, couldCheck: false, text: "can't read the cluster map")
    }
    for (number, nodes) in mapped.enumerated() {
      let found = groups.first { $0.group.rawValue == number }?.copies.map(\.node) ?? []
      guard found.sorted() != nodes.sorted() else { continue }
      return Inspection(
        name, isPassed: false,
        text: "misplaced replicas: group \(number) is on nodes \(found.sorted()), but the "
          + "cluster map lists nodes \(nodes.sorted())")
    }
    return Inspection(
      name, isPassed: true, text: "all \(mapped.joined().count) replicas found, and no extra ones")
  }

  var agreement: Inspection {
    let trouble = leaderProblem
    return Inspection(
      "all replicas know one leader", isPassed: trouble == nil,
      text: trouble ?? "\(groups.count) groups, each with one leader that all replicas agree on")
  }
}

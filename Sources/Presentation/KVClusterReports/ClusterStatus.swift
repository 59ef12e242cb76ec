package import KVBase
package import KVCommand
internal import KVCommandLine
internal import KVLoop
internal import KVMoves
internal import KVText
package import KVWire

/// The cluster map together with every member's status report. This is the output of `kvctl status`
/// and the input of the other cluster listings.
package struct ClusterStatus: Sendable {
  package struct Row: Sendable {
    package var node: MemberRecord
    /// The node's report, or `nil` if it did not respond. `problem` then holds the error.
    package var report: NodeReport?
    package var problem: String
    /// Whether the node denied the request or the client's credentials.
    package var isDenied = false
    /// The node's alarms about its disk, its network, its wall clock, its `--peers` and catch-ups.
    package var alarms: [Alarm] = []
    /// The result of `isUnfit(given:)`.
    package var isUnfit = false

    package init(node: MemberRecord, report: NodeReport?, problem: String = "") {
      self.node = node
      self.report = report
      self.problem = problem
    }

    /// Whether a quorum cannot rely on the node, although it has sent its report.
    package func isUnfit(given health: HealthReport?) -> Bool {
      guard let report else { return false }
      guard let health else { return true }
      return !report.waitsFor.isEmpty || health.isShuttingDown || health.diskProblem != nil
    }
  }

  package var view: ClusterView
  package var rows: [Row]
  /// The commit indexes before `refreshIfLagging` replaced the reports.
  var earlierCommits: [LogIndex]?

  package init(view: ClusterView, rows: [Row]) {
    self.view = view
    self.rows = rows
  }

  // MARK: Derived values

  /// The leader of each group, indexed by group ID. If several nodes claim to lead a group, the one
  /// with the highest term wins.
  package var leaders: [NodeID?] {
    var found = [(term: Term, node: NodeID)?](repeating: nil, count: view.leaders.count)
    for row in rows {
      for group in row.report?.groups ?? [] where group.role == .leader {
        let index = Int(group.group.rawValue)
        guard index < found.count else { continue }
        if found[index].map({ $0.term < group.term }) ?? true {
          found[index] = (group.term, row.node.node)
        }
      }
    }
    return found.map { $0?.node }
  }

  package func report(of node: NodeID) -> NodeReport? {
    rows.first { $0.node.node == node }?.report
  }

  /// The members that did not respond.
  package var unresponsive: [NodeID] { rows.filter { $0.report == nil }.map(\.node.node) }

  /// The members that did not respond at all, not even with a denial.
  package var down: [NodeID] { rows.filter { $0.report == nil && !$0.isDenied }.map(\.node.node) }

  /// The actual voters of the moving groups, as reported by their leaders. The map cannot tell
  /// whether a move has changed the voters yet.
  ///
  /// A group is left out if its move may still change them. That is not the case while a future
  /// voter is down, because a learner is promoted only after it has caught up. A partition in
  /// the joint phase of an ap move is also left out, because ap quorums count the new replicas.
  ///
  /// A group without a leader is included if a surviving replica reports voters that lack a live
  /// majority. Such a report may be stale, so it is never used to rate a group as safe.
  package var fixedVoters: [GroupID: [ReplicaID]] {
    var found: [GroupID: [ReplicaID]] = [:]
    let down = unresponsive
    for (at, leader) in leaders.enumerated() {
      let group = GroupID(UInt32(at))
      guard let move = view.map.replicaSet(of: group)?.move else { continue }
      func reportedVoters(_ node: NodeID) -> [ReplicaID] {
        report(of: node)?.groups.first { $0.group == group }?.voters ?? []
      }
      guard let leader else {
        found[group] = rows.map { reportedVoters($0.node.node) }.first { voters in
          let live = view.map.members.live(of: voters).count { !down.contains($0.node) }
          return !voters.isEmpty && live <= voters.count / 2
        }
        continue
      }
      let voters = reportedVoters(leader)
      guard !voters.isEmpty else { continue }
      let isBlocked = move.voters.contains { !voters.contains($0) && down.contains($0.node) }
      let hasJointQuorums = view.map.hasHadAPKeyspace && group != .meta && move.stage.isJoint
      if isBlocked && !hasJointQuorums || Set(move.voters) == Set(voters) { found[group] = voters }
    }
    return found
  }

  /// Describes the groups that have neither a leader nor a majority of responding replicas, with
  /// the remedy. It replaces any advice to change the members, which needs these majorities.
  package var lostMajority: String? {
    let groups = view.map.redundancy(without: unresponsive, known: fixedVoters)
    let count = zip(groups, leaders).count { $0.failuresSurvived < 0 && $1 == nil }
    guard count > 0 else { return nil }
    return "\(count) of \(groups.count) groups have no majority"
      + (unresponsive.isEmpty ? "" : " without \(unresponsive.listed)")
      + ". \(DirectoryAdvice.lostMajority)"
  }

  /// The size of one replica of `group`, in bytes. Uses the smallest nonzero size that a voter
  /// reports, because the files of the other voters may still contain overwritten values.
  func bytes(of group: GroupID) -> UInt64 {
    let voters = view.map.members.live(of: view.map.replicaSet(of: group)?.voters ?? [])
    return voters.compactMap { report(of: $0.node)?.replicas.bytes(of: group) }.filter { $0 > 0 }
      .min() ?? 0
  }

  /// The highest commit index that any node reports, indexed by group ID.
  var commits: [LogIndex] {
    var found = [LogIndex](repeating: .zero, count: view.leaders.count)
    for row in rows {
      for group in row.report?.groups ?? [] where Int(group.group.rawValue) < found.count {
        found[Int(group.group.rawValue)] = max(found[Int(group.group.rawValue)], group.commit)
      }
    }
    return found
  }

  /// The number of committed entries that the node's slowest group has not applied yet.
  private func lag(_ report: NodeReport, _ commits: [LogIndex]) -> Int {
    report.groups.map { group in
      let index = Int(group.group.rawValue)
      return index < commits.count ? max(0, commits[index] - group.applied) : 0
    }.max() ?? 0
  }

  /// How long ago the other nodes lost their connection to `node`. This is the shortest time that
  /// any node reports. A longer time may come from a node that has never been connected to `node`.
  func lastContact(with node: NodeID) -> (by: NodeID, milliseconds: UInt64)? {
    var shortest: (by: NodeID, milliseconds: UInt64)?
    for row in rows {
      for peer in row.report?.peers ?? [] where peer.node == node && peer.link != .connected {
        if shortest.map({ peer.sinceMilliseconds < $0.milliseconds }) ?? true {
          shortest = (row.node.node, peer.sinceMilliseconds)
        }
      }
    }
    return shortest
  }

  /// Describes the last contact with `node`, unless the text of `missing` has that time.
  private func lastSeen(_ node: NodeID, unlessIn missing: MissingCopies) -> String {
    guard !missing.includes(node), let contact = lastContact(with: node) else { return "" }
    return " (\(contact.by) lost contact \(Measure.show(milliseconds: contact.milliseconds)) ago)"
  }

  /// Explains why the cluster refuses the node, or returns `nil` if no node reports a refusal.
  /// A node is refused if it has the wrong data directory, so simply restarting it would not help.
  package func refusal(of row: Row) -> String? {
    guard row.report == nil else { return nil }
    let node = row.node.node
    let refusing = rows.compactMap(\.report).first { report in
      report.peers.contains { $0.node == node && $0.link == .refused }
    }
    return refusing.map {
      "wrong data directory: \(node) was refused by \($0.node) because the cluster has a different "
        + "data directory registered for \(node)"
        + (lostMajority == nil ? "; \(DirectoryAdvice.lostDisk)" : "")
    }
  }

  private func state(_ row: Row) -> String {
    if row.isDenied { return "denied" }
    guard let report = row.report else { return refusal(of: row) == nil ? "down" : "refused" }
    if report.groups.isEmpty { return "starting" }
    return report.groups.contains { $0.leader.rawValue == 0 } ? "waits" : "up"
  }

  private var stuckSagas: Int { rows.reduce(0) { $0 + Int($1.report?.stuckSagas ?? 0) } }

  private var oldestTransaction: WaitingTransaction? {
    rows.compactMap { $0.report?.transaction }.max { $0.ageMilliseconds < $1.ageMilliseconds }
  }

  private var lastBackup: UInt64? {
    view.map.lastBackupMilliseconds == 0 ? nil : view.map.lastBackupMilliseconds
  }

  private var hasAPKeyspaces: Bool { view.map.keyspaces.contains { $0.mode == .ap } }

  /// The replication factor. During a change, it is the fewest replicas that a partition has.
  private var replication: Int { view.map.replicaSets.dropFirst().map(\.voters.count).min() ?? 0 }

  // MARK: Text

  /// Returns a table with one row per node, followed by a cluster summary and any problems.
  package func text(width: Int = 80) -> String {
    var table = Table([
      .left("ID"), .elastic("ADDRESS"), .left("STATE"), .right("LEADS"), .right("GROUPS"),
      .right("LAG"), .right("LOG"), .right("DATA"), .right("UPTIME"), .elastic("VERSION"),
    ])
    let leaders = self.leaders
    let commits = self.commits
    for row in rows {
      let address = row.node.address.isEmpty ? "-" : row.node.address
      guard let report = row.report else {
        table.add(
          ["\(row.node.node)", address, state(row)] + Array(repeating: "-", count: 7))
        continue
      }
      table.add([
        "\(row.node.node)", address, state(row),
        "\(leaders.count { $0 == row.node.node })", "\(report.groups.count)",
        "\(lag(report, commits))", Measure.short(bytes: report.logBytes),
        // The data size is measured periodically. It is 0 before the first measurement, and may be
        // 0 while no data has been flushed to files.
        report.stateBytes == 0 ? "-" : Measure.short(bytes: report.stateBytes),
        Measure.short(milliseconds: report.uptimeMilliseconds), report.version,
      ])
    }
    var lines = [""]
    lines += TextLayout.wrapped(summary, width: width)
    lines += TextLayout.wrapped(FailureTolerance(self).text, width: width)
    if let lastBackup {
      lines.append("Last backup: \(UTCTime.text(lastBackup)).")
    }
    if view.map.restore != nil {
      lines += TextLayout.wrapped("unavailable: \(RestoreRefusal.inProgress.text)", width: width)
    }
    if let staged = view.map.staged { lines += TextLayout.wrapped(staged.text, width: width) }
    if stuckSagas > 0 {
      let count = Measure.counted(stuckSagas, "stuck saga")
      lines += TextLayout.wrapped("\(count): run 'kvctl saga ls --stuck'.", width: width)
    }
    for line in WaitingSagas(self).sentences { lines += TextLayout.wrapped(line, width: width) }
    if let oldestTransaction { lines += TextLayout.wrapped(oldestTransaction.text, width: width) }
    let missing = MissingCopies(self)
    for row in rows {
      if let report = row.report {
        let apSummary = hasAPKeyspaces && !report.apReport.isQuiet ? report.apReport.summary : ""
        // The ap summary already names skew that stops writes.
        let alarms = row.alarms.filter {
          $0.kind != .clockSkew || apSummary.isEmpty || report.apReport.quarantine.isEmpty
        }
        let texts = [report.waitsFor, apSummary, report.holder?.summary ?? ""]
        for text in texts + alarms.map(\.message) where !text.isEmpty {
          lines += TextLayout.wrapped("\(row.node.node): \(text)", width: width)
        }
      } else {
        let problem = refusal(of: row) ?? row.problem + lastSeen(row.node.node, unlessIn: missing)
        lines += TextLayout.wrapped(problem, width: width)
      }
    }
    let advice: [String] = missing.texts + HolderStatus(self).advice
    lines += advice.flatMap { TextLayout.wrapped($0, width: width) }
    if let lostMajority { lines += TextLayout.wrapped(lostMajority + ".", width: width) }
    return table.text() + lines.joined(separator: "\n") + "\n"
  }

  /// A short summary of the cluster: keyspaces, partitions and leaders.
  package var summary: String {
    let leaders = self.leaders
    let keyspaces = view.map.keyspaces.count
    var text =
      "\(keyspaces) keyspace\(keyspaces == 1 ? "" : "s"), \(view.map.partitions) partitions,"
      + " replication factor \(replication), map epoch \(view.map.epoch)."
    let shares = view.map.members.map { node in
      "\(node.node) leads \(leaders.count { $0 == node.node })"
    }
    text += " " + shares.joined(separator: ", ") + "; "
    let without = leaders.indices.filter { leaders[$0] == nil }
    switch without.count {
    case 0: text += "every group has a leader."
    case leaders.count: text += "no group has a leader."
    default:
      let names: [String] = without.map { $0 == 0 ? "meta" : "\($0 - 1)" }
      let list: String = TextLayout.list(names, limit: 8)
      text += "\(without.count) of \(leaders.count) groups have no leader (\(list))."
    }
    if let gathering { text += " " + gathering }
    return text
  }

  /// Describes the layout of `kvctl leader gather`, if it is in effect.
  var gathering: String? {
    if let zone: String = view.map.gatheringZone {
      return "Leaders are gathered in zone \(zone.escaped) until 'kvctl leader balance'."
    }
    guard let node = view.map.gatheringNode else { return nil }
    let text = "Leaders are gathered on \(node)"
    if let obstacle = obstacle(toLeading: node) {
      return "\(text), which \(obstacle), so other nodes take over."
    }
    guard leaders.dropFirst().contains(node) else {
      return "\(text), which leads no partition now; if that lasts, check its disk and its log."
    }
    return "\(text) until 'kvctl leader balance'."
  }

  /// Returns why a member cannot take over leadership, such as "is drained".
  package func obstacle(toLeading node: NodeID) -> String? {
    if let state = view.map.member(node)?.state, state != .active { return "is \(state)" }
    let sickKinds: [Alarm.Kind] = [.diskSlow, .cpuSlow, .networkSlow, .linkBroken]
    let alarms: [Alarm] = rows.first { $0.node.node == node }?.alarms ?? []
    if alarms.contains(where: { sickKinds.contains($0.kind) }) { return "is sick" }
    return down.contains(node) ? "is not responding" : nil
  }

  // MARK: JSON

  package func json() -> JSON {
    let leaders = self.leaders
    let commits = self.commits
    let nodes = rows.map { row -> JSON in
      var members: [JSON.Member] = [
        .init("id", .unsigned(UInt64(row.node.node.rawValue))),
        .init("address", .text(row.node.address)), .init("zone", .text(row.node.zone)),
        .init("state", .text(state(row))),
        .init("leads", .integer(Int64(leaders.count { $0 == row.node.node }))),
      ]
      guard let report = row.report else {
        members.append(.init("problem", .text(refusal(of: row) ?? row.problem)))
        return .object(members)
      }
      members += [
        .init("groups", .integer(Int64(report.groups.count))),
        .init("lag", .integer(Int64(lag(report, commits)))),
        .init("log_bytes", .unsigned(report.logBytes)),
        .init("state_bytes", .unsigned(report.stateBytes)),
        .init("client_connections", .unsigned(UInt64(report.clientConnections))),
        .init("uptime_ms", .unsigned(report.uptimeMilliseconds)),
        .init("version", .text(report.version)),
      ]
      if hasAPKeyspaces { members.append(.init("ap", report.apReport.json())) }
      if let holder = report.holder { members.append(.init("holder", .object(holder.jsonMembers))) }
      for alarm in row.alarms { members.append(.init(alarm.kind.name, .text(alarm.message))) }
      if !report.waitsFor.isEmpty { members.append(.init("waits_for", .text(report.waitsFor))) }
      return .object(members)
    }
    return .object([
      "cluster": .text(String(view.map.clusterID, radix: 16)),
      "epoch": .unsigned(view.map.epoch.rawValue),
      "keyspaces": .integer(Int64(view.map.keyspaces.count)),
      "partitions": .integer(Int64(view.map.partitions)),
      "replication": .integer(Int64(replication)),
      "groups_without_leader": .integer(Int64(leaders.count { $0 == nil })),
      "failure_tolerance": FailureTolerance(self).json, "missing_copies": MissingCopies(self).json,
      "leaders_gathered_on": view.map.gatheringNode?.json ?? .null,
      "leaders_gathered_in": view.map.gatheringZone.map(JSON.text) ?? .null,
      "advice": lostMajority.map { .text($0) } ?? .null,
      "nodes": .array(nodes), "stuck_sagas": .integer(Int64(stuckSagas)),
      "waiting_sagas": .array(WaitingSagas(self).json),
      "holder_advice": .array(HolderStatus(self).advice.map(JSON.text)),
      "last_backup_at_ms": lastBackup.map { .unsigned($0) } ?? .null,
      "oldest_transaction": oldestTransaction?.json ?? .null,
    ])
  }
}

extension WaitingTransaction {
  fileprivate var text: String {
    "Oldest prepared transaction: \(run), for \(Measure.show(milliseconds: ageMilliseconds))."
      + " Partition \(partition.rawValue) waits for the \(step) of partition \(awaited.rawValue)."
  }

  fileprivate var json: JSON {
    .object([
      "id": .text("\(run)"), "age_ms": .unsigned(ageMilliseconds),
      "partition": .unsigned(UInt64(partition.rawValue)), "waits_for": .text("\(step)"),
      "awaited_partition": .unsigned(UInt64(awaited.rawValue)),
    ])
  }
}

extension HealthReport {
  /// The alarm that keeps the node from storing writes, if any.
  package var diskProblem: Alarm.Kind? {
    alarms.map(\.kind).first { $0 == .diskFull || $0 == .diskStalled }
  }
}

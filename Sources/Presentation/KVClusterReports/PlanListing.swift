package import KVBase
package import KVCommand
internal import KVCommandLine
internal import KVMoves
internal import KVWire

/// The output of `kvctl plan`: the replicas that a membership change would move, the estimated
/// duration, and the risks.
package struct PlanListing: ClusterListing {
  /// The estimated duration of one replica move, excluding the time to copy data. It covers the
  /// Raft proposals in the meta group and in the partition's group. `stagedMoveMilliseconds`
  /// applies if the cluster has had ap keyspaces, whose moves have extra stages.
  private static let moveMilliseconds: UInt64 = 500
  private static let stagedMoveMilliseconds: UInt64 = 3000
  /// The time that the verification of cp replicas adds, in percent of the time to copy them. It
  /// runs at twice the transfer rate, so it adds between 0 and 50, depending on its overlap with
  /// the transfers of other moves. Staged moves run in larger numbers, and hide it.
  private static let verificationPercent: UInt64 = 25

  private let status: ClusterStatus
  private let map: ClusterMap
  private let forecast: MoveForecast

  /// Creates the plan for a membership change. `map` is the cluster map as it would be after the
  /// change.
  package init(_ status: ClusterStatus, after map: ClusterMap) {
    self.status = status
    self.map = map
    forecast = MoveForecast(map)
  }

  // MARK: Estimates

  var moves: [MoveForecast.Move] { forecast.moves }

  private func gains(_ node: NodeID) -> [GroupID] {
    moves.filter { $0.to.contains(node) }.map(\.group)
  }
  private func losses(_ node: NodeID) -> [GroupID] {
    moves.filter { $0.from.contains(node) }.map(\.group)
  }
  private func bytes(_ groups: [GroupID]) -> UInt64 {
    groups.reduce(0) { $0 + status.bytes(of: $1) }
  }
  private func load(of node: NodeID) -> Int {
    map.replicaSets.dropFirst().count { $0.replica(on: node) != nil }
  }

  var totalBytes: UInt64 { map.members.reduce(0) { $0 + bytes(gains($1.node)) } }

  /// The transfer rate in bytes per second. It is averaged over the nodes because each node's rate
  /// fluctuates. If no node responded, the configured rate limit is used. An idle cluster exceeds
  /// that limit by as much as its machines allow, which is not known in advance.
  private var rate: UInt64 {
    let rates = status.rows.compactMap { $0.report?.replicas.bytesPerSecond }
    guard !rates.isEmpty else { return UInt64(map.transferBytesPerSecond) }
    return min(max(1, rates.reduce(0, +) / UInt64(rates.count)), UInt64(map.transferBytesPerSecond))
  }

  /// The estimated duration of all moves. The busiest receiver copies its data at the rate that the
  /// nodes report for their current load. Concurrent moves share that rate and finish copying
  /// together, so each batch adds the time of one move's other steps. Verification adds to that.
  var milliseconds: UInt64 {
    let copying = map.members.map { bytes(gains($0.node)) * 1000 / rate }.max() ?? 0
    let batches = UInt64((moves.count + map.movesAtOnce - 1) / map.movesAtOnce)
    if map.hasHadAPKeyspace { return copying + batches * Self.stagedMoveMilliseconds }
    return copying + copying * Self.verificationPercent / 100 + batches * Self.moveMilliseconds
  }

  /// The members that did not respond, except those that are expected to join. A node is expected
  /// after it was added or its disk was declared lost, and the plan assumes that it will be
  /// started.
  private var down: [NodeID] { status.unresponsive.filter { map.member($0)?.isExpected == false } }

  /// The number of live replicas and of voters that each group has during the change, indexed by
  /// group ID.
  private var redundancy: [Redundancy] {
    forecast.redundancy(without: down, known: status.fixedVoters)
  }

  /// The reason why the change is unsafe, or `nil` if it is safe.
  package var objection: String? {
    if let lost = Self.lostMajorities(redundancy, down: down) {
      let withAllNodesUp = map.redundancy(without: [], known: status.fixedVoters)
      let advice = status.lostMajority == nil ? "" : ". \(DirectoryAdvice.lostMajority)"
      guard withAllNodesUp.contains(where: { $0.failuresSurvived < 0 }) else {
        return lost + advice
      }
      return "\(lost). A group that needs a lost disk for its majority never recovers, even if "
        + "another copy survives. Its cp data stays unavailable, and its move never finishes"
        + advice
    }
    let gone = map.members.filter { $0.isLeaving && $0.isExpected }.map(\.node)
    let before = MoveForecast(status.view.map).baseline(without: gone)
    let changesFactor = map.replication != status.view.map.replication
    if changesFactor, let objection = objectionToFactor(from: before.copies) { return objection }
    guard forecast.copies < before.copies, !changesFactor else {
      let exposed = forecast.partitionsDependingOnAZone - before.partitionsDependingOnAZone
      guard exposed > 0 else { return nil }
      return "\(Measure.counted(exposed, "partition")) would no longer survive the loss of a zone"
    }
    return "each partition would have \(Measure.counted(forecast.copies, "replica")) instead of "
      + "\(before.copies), because too few nodes would remain"
  }

  private func objectionToFactor(from copies: Int) -> String? {
    let factor = Int(map.replication)
    let nodes = map.members.count { !$0.isLeaving }
    if factor > nodes {
      return "replication factor \(factor) needs \(factor) nodes, but the cluster has \(nodes); add"
        + " nodes first"
    }
    // The choice of the remaining replicas ignores liveness, so they may be the ones that are down.
    if shrinksWithNodesDown {
      return "the replication factor would fall while nodes are not responding"
        + " (\(status.unresponsive.listed)); start or remove them first"
    }
    guard factor < min(copies, 3) else { return nil }
    return "with replication factor \(factor), a partition survives no failure"
  }

  /// Whether any partition would lose replicas while a node is not responding. The partitions
  /// differ in size during an unfinished change of the factor.
  private var shrinksWithNodesDown: Bool {
    !status.unresponsive.isEmpty
      && map.replicaSets.dropFirst().contains { $0.voters.count > Int(map.replication) }
  }

  /// The reason to refuse the replication factor even with `--force`, if any. A move down to one
  /// replica cannot be aborted, so it never ends if that replica's disk is lost.
  package var factorRefusal: String? {
    guard map.replication == 1, shrinksWithNodesDown else { return nil }
    return "cannot lower the replication factor to 1 while nodes are not responding"
      + " (\(status.unresponsive.listed)), even with --force; start or remove them first"
  }

  /// The warning that a write to a siblings keyspace gets a lower size limit, if it does.
  private var siblingWarning: String? {
    let copies = status.view.map.replicaSets.dropFirst().map(\.voters.count).min() ?? 0
    let old = MapLimits.siblingBytes(ofReplicas: copies)
    let new = siblingBytes
    guard new < old else { return nil }
    return "Warning: the sibling limit falls from \(Measure.show(bytes: UInt64(old))) to"
      + " \(Measure.show(bytes: UInt64(new))) per key. In a siblings keyspace, larger records stay"
      + " readable, but a put that exceeds the limit is refused."
  }

  private var siblingBytes: Int { MapLimits.siblingBytes(ofReplicas: forecast.copies) }

  /// Warnings about the replication factor that are no reason to refuse it.
  package var factorWarnings: [String] {
    let factor = map.replication
    let even =
      "Warning: a majority of \(factor) replicas survives no more failures than one of"
      + " \(factor - 1)."
    let isEven = factor != status.view.map.replication && factor.isMultiple(of: 2)
    return [siblingWarning, isEven ? even : nil].compactMap { $0 }
  }

  /// Returns the reason why draining `nodes` is unsafe, or `nil` if it is safe. The check assumes
  /// that they and all drained or unresponsive nodes are stopped. Every group must still have a
  /// majority.
  package static func objection(toDraining nodes: [NodeID], _ status: ClusterStatus) -> String? {
    let map = status.view.map
    let down = map.members.filter {
      nodes.contains($0.node) || $0.state == .drained || status.unresponsive.contains($0.node)
    }.map(\.node)
    return lostMajorities(map.redundancy(without: down, known: status.fixedVoters), down: down)
  }

  private static func lostMajorities(_ groups: [Redundancy], down: [NodeID]) -> String? {
    let lost = groups.filter { $0.failuresSurvived < 0 }
    guard let worst = lost.min(by: { $0.live < $1.live }) else { return nil }
    return (down.isEmpty ? "" : "without \(down.listed), ")
      + "\(lost.count) of \(groups.count) groups would lack a majority: the worst would have "
      + "\(worst.live) of \(worst.voters) replicas up and needs \(worst.majority)"
  }

  /// Returns advice for the operator about each of the unresponsive `nodes` that a replica move is
  /// waiting for, and about the leaving nodes that may still hold writes.
  package func blockedMoveAdvice(for nodes: [NodeID]) -> [String] {
    if let lost = status.lostMajority { return [lost + "."] }
    let removals = map.members.filter { $0.isLeaving && map.holder($0.node) != nil }
      .compactMap { member -> String? in
        let late = status.report(of: member.node)?.holder?.late ?? 0
        guard late == 0 else { return "\(member.node). Resolve its alarm late_held_writes." }
        return HolderStatus(status).obstacle(at: member.node)
      }
      .map {
        "The removal waits for \($0)"
      }
    return removals
      + nodes.compactMap { node in
        let count = moves.count { $0.needs.contains(node) }
        guard count > 0, let member = map.member(node) else { return nil }
        let id = node.rawValue
        let head = "\(Measure.counted(count, "move")) cannot finish without \(node)"
        let removal =
          canSpare(node)
          ? ", or 'kvctl members remove \(id) --lost' to continue without the node" : ""
        guard !member.isExpected || !isIndispensable(node) else {
          return "\(head), whose disk was declared lost. Let the node join with a new disk."
        }
        return member.isExpected
          ? "\(head), which is expected to join. Start the node with --join and an empty "
            + "--data-dir, or remove it with \(cancelJoinCommands(node))."
          : "\(head), which is not responding. Start the node. If its disk is lost, run 'kvctl "
            + "members replace \(id)' so that it can rejoin with a new disk\(removal)."
      }
  }

  /// A warning for each holder whose disk the change declares lost.
  package var heldWriteWarnings: [String] {
    status.view.map.holders.filter { map.holder($0.node) == nil }.map {
      "Warning: any writes that \($0.node) holds for sloppy keyspaces are lost with its disk. "
        + "If the disk is still readable, save them with 'kvnode export'."
    }
  }

  /// Returns the `kvctl` commands that remove `node`, which is expected to join but has not done
  /// so. If too few nodes would remain and another node is leaving, the first command cancels that
  /// node's removal.
  private func cancelJoinCommands(_ node: NodeID) -> String {
    let removal = "'kvctl members remove \(node.rawValue)'"
    guard !canSpare(node),
      let leaver = map.members.first(where: { $0.isLeaving && !$0.isExpected })
    else { return removal }
    return "'kvctl members undrain \(leaver.node.rawValue)' and \(removal)"
  }

  /// Whether every way to remove `node` would leave a partition with fewer replicas than it has.
  private func isIndispensable(_ node: NodeID) -> Bool {
    !canSpare(node) && !map.members.contains { $0.isLeaving && !$0.isExpected }
      && map.replicaSets.dropFirst().contains { $0.voters.contains { $0.node == node } }
  }

  /// Whether the partitions keep their number of replicas if `node` is removed too.
  private func canSpare(_ node: NodeID) -> Bool {
    map.members.count { !$0.isLeaving && $0.node != node } >= forecast.copies
  }

  // MARK: Text

  package func text(width: Int) -> String {
    guard !moves.isEmpty else {
      let warning = map.replication == status.view.map.replication ? nil : objection
      let warnings = (warning.map { ["Warning: \($0)."] } ?? []) + heldWriteWarnings
      let advice = map.holders.isEmpty ? [] : blockedMoveAdvice(for: down)
      return "Nothing would move: every node has its share of the partitions.\n"
        + TextLayout.sentences(warnings + advice, width: width)
    }
    var table = Table([
      .left("ID"), .elastic("ZONE"), .right("NOW"), .right("AFTER"), .right("GETS"),
      .right("BYTES"), .right("DROPS"), .right("BYTES"), .right("FREE"),
    ])
    var warnings = factorWarnings + heldWriteWarnings
    for member in map.members {
      let node = member.node
      // 0 means that the free space is unknown.
      let free = status.report(of: node)?.replicas.freeBytes ?? 0
      let counts = [gains(node), losses(node)].flatMap {
        $0.isEmpty ? ["-", "-"] : ["\($0.count)", Measure.short(bytes: bytes($0))]
      }
      table.add(
        [
          "\(node)", member.zone.isEmpty ? "-" : member.zone, "\(load(of: node))",
          "\(forecast.load(of: node))",
        ]
          + counts + [free == 0 ? "-" : Measure.short(bytes: free)])
      if free > 0, free < bytes(gains(node)) {
        warnings.append("Warning: \(node) has too little free space for the data it would receive.")
      }
    }
    let unzoned = map.members.filter(\.zone.isEmpty).map(\.node)
    if !unzoned.isEmpty, unzoned.count < map.members.count {
      warnings.append(
        "Warning: --zone is not set on \(unzoned.listed). All nodes without a zone are treated as "
          + "one additional zone.")
    }
    if let objection { warnings.append("Warning: \(objection).") }
    if map.movePolicy.isPaused { warnings.append("Moves are paused; run 'kvctl moves resume'.") }
    let summary =
      "\(moves.count) of \(map.partitions) partitions move (\(Measure.show(bytes: totalBytes))), "
      + "taking about \(Measure.show(milliseconds: milliseconds)) at the current rate."
    return table.text() + "\n"
      + TextLayout.sentences(
        [summary] + risks + warnings + blockedMoveAdvice(for: down), width: width)
  }

  private var risks: [String] {
    let partitions = redundancy.dropFirst().map(\.failuresSurvived)
    return Set(partitions).sorted().filter { $0 >= 0 }.map { failures in
      let count = partitions.count { $0 == failures }
      let subject = "During the change, \(Measure.counted(count, "partition"))"
      return failures == 0
        ? "\(subject) cannot survive another node failure. A failure could block cp requests, "
          + "as well as ap requests at level quorum."
        : "\(subject) can survive \(Measure.counted(failures, "further failure"))."
    }
  }

  package func json() -> JSON {
    let redundancy = redundancy
    let nodes = map.members.map(\.node).map { node in
      JSON.object([
        "id": node.json, "partitions": .integer(Int64(load(of: node))),
        "partitions_after": .integer(Int64(forecast.load(of: node))),
        "bytes_in": .unsigned(bytes(gains(node))), "bytes_out": .unsigned(bytes(losses(node))),
        "free_bytes": status.report(of: node).map { .unsigned($0.replicas.freeBytes) } ?? .null,
      ])
    }
    let moves = moves.map { move in
      JSON.object([
        "partition": move.group.partitionJSON, "from": move.from.json, "to": move.to.json,
        "bytes": .unsigned(status.bytes(of: move.group)),
        "failures_survived": .integer(Int64(redundancy[Int(move.group.rawValue)].failuresSurvived)),
      ])
    }
    return .object([
      "bytes": .unsigned(totalBytes), "duration_ms": .unsigned(milliseconds),
      "objection": objection.map { .text($0) } ?? .null, "nodes": .array(nodes),
      "moves": .array(moves), "sibling_limit_bytes": .integer(Int64(siblingBytes)),
      "warnings": .array(factorWarnings.map { .text($0) }),
    ])
  }
}

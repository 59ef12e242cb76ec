package import KVBase
package import KVCommand
internal import KVCommandLine
internal import KVMoves
internal import KVWire

/// The output of `kvctl moves`: the replica moves in progress, their progress, and the number of
/// queued moves.
package struct MovesListing: ClusterListing {
  private struct Row {
    var group: GroupID
    var from: [NodeID]
    var to: [NodeID]
    var stage: String
    var bytes: UInt64
    /// The fraction copied so far, from 0 to 1.
    var fraction: Double
  }

  private let status: ClusterStatus
  private let plan: PlanListing
  package let isSettled: Bool

  package init(_ status: ClusterStatus) {
    self.status = status
    plan = PlanListing(status, after: status.view.map)
    isSettled = MovePlan.isSettled(status.view.map)
  }

  private var map: ClusterMap { status.view.map }

  /// Returns the display name of the move's stage, or `nil` if the replica set is not moving.
  package static func stage(of set: ReplicaSet) -> String? {
    switch set.move?.stage {
    case nil: nil
    case .announced: "announced"
    case .copying: "ap copy"
    case .joint: "ap joint"
    case .ready: set.isMovingBack ? "aborting" : "cp"
    case .unknown: "unknown"
    }
  }

  private var rows: [Row] {
    map.replicaSets.enumerated().compactMap { at, set in
      guard let stage = Self.stage(of: set) else { return nil }
      let group = GroupID(UInt32(at))
      let bytes = status.bytes(of: group)
      let to = set.incoming.map(\.node)
      let arrived = to.map { status.report(of: $0)?.replicas.bytes(of: group) ?? 0 }.min() ?? bytes
      // Show no progress before copying starts or during an abort. Any data on the target node is
      // then left over from an earlier replica.
      let isCopying = set.move?.stage != .announced && !set.isMovingBack
      // Sizes are estimates, so progress is capped at 99% until the move ends.
      return Row(
        group: group, from: set.voters.filter { !set.nextVoters.contains($0) }.map(\.node), to: to,
        stage: stage, bytes: bytes,
        fraction: isCopying ? min(0.99, Double(arrived) / Double(max(1, bytes))) : 0)
    }
  }

  /// The number of partitions that must move and have no move in progress, or only one that is
  /// being aborted.
  private var queued: Int {
    plan.moves.count {
      map.replicaSet(of: $0.group).map { $0.move == nil || $0.isMovingBack } ?? false
    }
  }

  /// Describes the current limits on replica moves.
  package static func limits(_ map: ClusterMap) -> String {
    "Limits: \(Measure.counted(map.movesAtOnce, "partition")) at once, "
      + "\(Measure.show(bytes: UInt64(map.transferBytesPerSecond)))/s per node"
      + (map.movePolicy.bytesPerSecond == 0 ? " unless the cluster is idle." : ".")
  }

  /// Messages about the conditions that block replica moves until an operator acts: moves are
  /// paused, or a required node is down.
  package var obstacles: [String] {
    (map.movePolicy.isPaused ? ["Moves are paused; run 'kvctl moves resume' to continue."] : [])
      + plan.blockedMoveAdvice(for: status.unresponsive)
  }

  package func text(width: Int) -> String {
    var table = Table([
      .right("PARTITION"), .elastic("FROM"), .elastic("TO"), .left("STAGE"), .right("SIZE"),
      .left("COPIED"),
    ])
    let rows = rows
    for row in rows {
      let size =
        row.bytes == 0
        ? ["-", "-"] : [Measure.short(bytes: row.bytes), Progress.bar(row.fraction)]
      table.add([row.group.label, row.from.listed, row.to.listed, row.stage] + size)
    }
    let time =
      "; the moves take about \(Measure.show(milliseconds: plan.milliseconds)) at the current rate"
    let missing = MissingCopies(status)
    let balance: String = missing.isEmpty ? ": every node has its share of the partitions" : ""
    let sentences = [
      isSettled
        ? "Nothing is moving\(balance)."
        : rows.isEmpty && queued == 0
          ? "No replica is moving, but the membership change is not complete yet."
          : "Partitions: \(rows.count) moving and \(queued) queued, "
            + "\(Measure.show(bytes: plan.totalBytes)) in total\(obstacles.isEmpty ? time : "").",
      Self.limits(map),
    ]
    return (rows.isEmpty ? "" : table.text() + "\n")
      + TextLayout.sentences(sentences + obstacles + missing.texts, width: width)
  }

  package func json() -> JSON {
    let moving = rows.map { row in
      JSON.object([
        "partition": row.group.partitionJSON, "from": row.from.json, "to": row.to.json,
        "stage": .text(row.stage), "bytes": .unsigned(row.bytes),
        "percent": .integer(Int64(row.fraction * 100)),
      ])
    }
    let nodes = status.rows.compactMap(\.report).map { report in
      JSON.object([
        "id": report.node.json, "received_bytes": .unsigned(report.replicas.receivedBytes),
        "bytes_per_second": .unsigned(report.replicas.bytesPerSecond),
      ])
    }
    return .object([
      "settled": .bool(isSettled), "paused": .bool(map.movePolicy.isPaused),
      "at_once": .integer(Int64(map.movesAtOnce)),
      "bytes_per_second": .integer(Int64(map.transferBytesPerSecond)),
      "queued": .integer(Int64(queued)), "moving": .array(moving), "nodes": .array(nodes),
      "missing_copies": MissingCopies(status).json,
    ])
  }
}

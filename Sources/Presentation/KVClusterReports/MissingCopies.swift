internal import KVBase
internal import KVCommand
internal import KVCommandLine
internal import KVText
internal import KVWire

/// The partitions that lack a copy because the other nodes have lost contact with a member. The
/// cluster cannot tell a lost disk from a long restart, so only an operator declares it lost.
struct MissingCopies {
  private struct Absence {
    let node: NodeID
    let partitions: [Int]
    let milliseconds: UInt64
    let advice: String?
  }

  private static var listedPartitions: Int { 16 }

  private let absences: [Absence]
  /// The zones of several nodes that are all absent, and whose disks can be replaced.
  private let absentZones: [String]

  init(_ status: ClusterStatus) {
    let map: ClusterMap = status.view.map
    let peers: [NodeReport.Peer] = status.rows.flatMap { $0.report?.peers ?? [] }
    let absences = status.down.compactMap { node -> Absence? in
      let isConnected: Bool = peers.contains { $0.node == node && $0.link == .connected }
      let sets = map.replicaSets.dropFirst().enumerated().filter {
        $0.element.voters.contains { $0.node == node }
      }
      guard !sets.isEmpty, !isConnected, let contact = status.lastContact(with: node)
      else { return nil }
      let hasDisk: Bool = sets.contains {
        map.members.live(of: $0.element.voters).contains { $0.node == node }
      }
      let advice: String =
        hasDisk
        ? Self.advice(hasAPData: map.hasHadAPKeyspace)
        : "To restore these copies, \(DirectoryAdvice.joins)."
      // The copies of a leaving node are restored on other nodes.
      let stays: Bool = map.member(node)?.isLeaving == false
      return Absence(
        node: node, partitions: sets.map(\.offset), milliseconds: contact.milliseconds,
        advice: stays && status.lostMajority == nil ? advice : nil)
    }
    self.absences = absences
    let replaceable: [NodeID] = absences.filter { $0.advice != nil }.map(\.node)
    absentZones = Set(map.members.filter { !$0.isExpected }.map(\.zone)).sorted().filter { zone in
      let nodes: [NodeID] = NodeSelection.zone(zone).nodes(in: map)
      return nodes.count > 1 && nodes.allSatisfy(replaceable.contains)
    }
  }

  private static func advice(hasAPData: Bool) -> String {
    "To restore these copies, \(DirectoryAdvice.lostDisk). A replacement loses "
      + (hasAPData
        ? "the ap writes that only the old disk has, such as held writes and those at level 'one'."
        : "no acknowledged write, but the old disk can never rejoin.")
  }

  var isEmpty: Bool { absences.isEmpty }

  func includes(_ node: NodeID) -> Bool { absences.contains { $0.node == node } }

  /// One paragraph for each absent node and zone.
  var texts: [String] {
    nodeTexts
      + absentZones.map { zone in
        "All nodes of zone \(zone.escaped) are unreachable. If their disks are permanently lost,"
          + " run 'kvctl members replace \(Shell.flag("zone", zone))'."
      }
  }

  private var nodeTexts: [String] {
    absences.map { absence in
      let numbers: [String] = absence.partitions.map { "\($0)" }
      let list: String = TextLayout.list(numbers, limit: Self.listedPartitions)
      return "Reduced redundancy: \(absence.node) has been unreachable for at least "
        + "\(Measure.show(milliseconds: absence.milliseconds)), so a copy of "
        + "\(Measure.counted(absence.partitions.count, "partition")) is missing "
        + "(\(list))." + (absence.advice.map { " \($0)" } ?? "")
    }
  }

  var json: JSON {
    .array(
      absences.map { absence in
        .object([
          "node": absence.node.json, "missing_ms": .unsigned(absence.milliseconds),
          "partitions": .array(absence.partitions.map { .integer(Int64($0)) }),
          "advice": absence.advice.map(JSON.text) ?? .null,
        ])
      })
  }
}

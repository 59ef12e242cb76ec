internal import KVBase
internal import KVCommand

/// What ap replicas have said of the moves under way, at the leader of the meta group: it decides
/// when the next stage may begin.
struct MoveLedger: Sendable {
  private struct Entry: Sendable {
    var group: GroupID
    var number: UInt32
    var replica: ReplicaID
    var standing: QuorumStanding
  }

  private var entries: [Entry] = []
  #if PlantedFaults
    var plantedFault: PlantedFault?
  #endif

  /// What follows from a report by itself.
  mutating func take(_ report: MoveReport) -> MetaCommand? {
    switch report.fact {
    case .concluded: return .concludeMove(report.group, number: report.number)
    case .standing(let standing):
      note(standing, of: report)
      return nil
    }
  }

  private mutating func note(_ standing: QuorumStanding, of report: MoveReport) {
    let entry = Entry(
      group: report.group, number: report.number, replica: report.from, standing: standing)
    let known = entries.firstIndex {
      $0.group == entry.group && $0.replica == entry.replica
    }
    if let at = known {
      entries[at] = entry
    } else if entries.count < Limits.partitions * 2 * Limits.replicasPerGroup {
      entries.append(entry)
    }
  }

  /// Moves that can go on, and forgets what has been said of others.
  mutating func next(_ map: ClusterMap) -> [MetaCommand] {
    guard !entries.isEmpty else { return [] }
    entries.removeAll { entry in
      map.replicaSet(of: entry.group)?.move?.number != entry.number
    }
    var commands: [MetaCommand] = []
    for (at, set) in map.replicaSets.enumerated() {
      guard let move = set.move, move.stage != .ready else { continue }
      let group = GroupID(UInt32(at))
      let said = entries.filter { $0.group == group }
      #if PlantedFaults
        if plantedFault == .joinerNotFilled {
          commands.append(.advanceMove(group, number: move.number, to: .ready))
          continue
        }
      #endif
      if let stage = Self.stage(after: move, of: set, map.members, said) {
        commands.append(.advanceMove(group, number: move.number, to: stage))
      }
    }
    return commands
  }

  /// `nil`: not yet. All replicas have to say so, but for those that are given up for lost.
  private static func stage(
    after move: ReplicaMove, of set: ReplicaSet, _ members: [MemberRecord], _ said: [Entry]
  ) -> MoveStage? {
    func standing(_ replica: ReplicaID) -> QuorumStanding? {
      said.first { $0.replica == replica }?.standing
    }
    func haveJoined(_ replicas: [ReplicaID]) -> Bool {
      replicas.allSatisfy { (standing($0)?.joined ?? Epoch(0)) >= move.epoch }
    }
    let (present, next) = (members.live(of: set.voters), members.live(of: move.voters))
    let joining = next.filter { !present.contains($0) }
    // Where one that is to come is lost meanwhile, another move takes the place of this one.
    guard next.count == move.voters.count else { return nil }
    switch move.stage {
    case .announced:
      guard haveJoined(present) else { return nil }
      return joining.isEmpty ? .joint : .copying
    case .copying: return haveJoined(joining) ? .joint : nil
    case .joint:
      let all = present + joining
      guard haveJoined(all) else { return nil }
      // Whatever one that knew less has written is then on all that stay.
      let since = all.compactMap { standing($0)?.since }.max() ?? .zero
      return next.allSatisfy { (standing($0)?.stable ?? .zero) >= since } ? .ready : nil
    case .ready: return nil
    }
  }
}

internal import KVBase
internal import KVNodeContract
internal import KVRaft
internal import KVState

/// Saves the rows of a quarantined replica for an operator, before a snapshot replaces them.
///
/// The first step also makes the quarantine durable. After a restart, the saving starts again.
struct RowSaver: Sendable {
  private enum Phase: Hashable, Sendable {
    case idle
    case flushing(TransferID)
    case saving(TransferID)
    case done
  }

  private var phase: Phase = .idle

  /// Whether a restart would find the replica quarantined.
  var hasFlushed: Bool { if case .saving = phase { true } else { isDone } }
  var isDone: Bool { phase == .done }

  func owns(_ id: TransferID) -> Bool { phase == .flushing(id) || phase == .saving(id) }

  /// Does nothing unless the replica is quarantined and has yet to start saving.
  mutating func start(
    on replica: borrowing RaftReplica, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard replica.raft.isQuarantined, phase == .idle else { return }
    // The rows were discarded before a restart, so an earlier process has saved them.
    guard !replica.raft.lacksState else { return phase = .done }
    let id = turn.shared.snapshots.open(replica.handle, sending: nil)
    phase = .flushing(id)
    outputs.snapshots.append(.saveRows(id, replica.group, cursor: Bytes()))
  }

  /// The rebuild takes precedence, so the file leaves room for a snapshot of the same size.
  mutating func completed(
    _ step: SnapshotStep, of id: TransferID, _ group: GroupID, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    var problem: String?
    if case .stepDone(let found) = step { problem = found }
    if case .rowsSaved(let next) = step {
      let disk = turn.status.disk
      guard disk.isFull || disk.spareBytes.map({ $0 <= disk.replicas[group] }) == true else {
        phase = .saving(id)
        return outputs.snapshots.append(.saveRows(id, group, cursor: next))
      }
      problem = "the rebuild needs the remaining disk space"
    }
    phase = .done
    turn.shared.snapshots.closed(id)
    let rows = "rows of \(Refusals.name(of: group)) in the folder 'quarantine'"
    outputs.events.append(
      problem.map { .note(.warning, "could not save all \(rows): \($0)") }
        ?? .note(.info, "saved the \(rows)"))
  }
}

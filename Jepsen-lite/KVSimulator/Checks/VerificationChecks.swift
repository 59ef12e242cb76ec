import KVBase
import KVNodeCore

/// Checks that a learner has reported a digest of its state before it becomes a voter.
struct VerificationChecks {
  private struct Replica: Hashable {
    var group: GroupID
    var id: ReplicaID
  }

  private var digested: Set<Replica> = []

  mutating func sent(_ message: VerificationMessage) {
    guard case .response(let group, _, .done) = message.body else { return }
    digested.insert(Replica(group: group, id: message.from))
  }

  /// Describes the violation, if any, in a configuration that a leader has appended.
  func problem(with configuration: GroupConfiguration, of group: GroupID) -> String? {
    guard configuration.isJoint else { return nil }
    let unverified = configuration.voters.first {
      !configuration.outgoing.contains($0) && !digested.contains(Replica(group: group, id: $0))
    }
    return unverified.map { "\($0) became a voter of \(group) before its state was compared" }
  }
}

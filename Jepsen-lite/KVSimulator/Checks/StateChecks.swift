import KVBase
import KVCommand
import KVState

/// Checks that replicas at the same applied index hold byte-identical state, and that their records
/// match the model of the log.
///
/// Each state is compared with the first one examined at the same index. A replica is examined when
/// it starts to send a snapshot, when it has installed a snapshot, and at the end of the run.
struct StateChecks: Sendable {
  private struct Position: Hashable, Sendable {
    var group: UInt32
    var index: UInt64
  }

  /// The first replica examined at each group and index, with its state.
  private var seen: [Position: (who: String, image: StateSnapshot)] = [:]
  private(set) var found: [(check: Check, what: String)] = []
  private(set) var statesCompared: UInt64 = 0

  var hasFound: Bool { !found.isEmpty }

  mutating func removeFindings() -> [(check: Check, what: String)] {
    defer { found = [] }
    return found
  }

  private mutating func report(_ what: String) {
    if found.count < 32 { found.append((.equalState, what)) }
  }

  /// Compares a replica's state with other replicas and with the model of the log. `who` names the
  /// replica in messages.
  mutating func compare(
    _ snapshot: StateSnapshot, _ group: GroupID, _ who: String, _ effects: EffectChecks
  ) {
    let position = Position(group: group.rawValue, index: snapshot.index.rawValue)
    if let first = seen[position] {
      statesCompared += 1
      if let difference = snapshot.difference(from: first.image) {
        report(
          "state of \(group) at entry \(snapshot.index) differs between \(who) and \(first.who): "
            + difference)
      }
    } else {
      seen[position] = (who, snapshot)
    }
    do throws(WireError) {
      // Records written by sagas are checked separately at the end of the run.
      let records = try snapshot.records().filter { SagaChecks.isOrdinaryKey($0.keyspace, $0.key) }
      if let difference = effects.difference(records, group, at: snapshot.index) {
        report("wrong records in \(group) at entry \(snapshot.index) on \(who): \(difference)")
      }
    } catch {
      report("cannot decode a record of \(group) on \(who): \(error)")
    }
  }

  /// Checks a record read from a replica against the value that the applied log entries should have
  /// produced.
  mutating func compare(
    _ record: Record?, with expected: EffectChecks.Expected, _ group: GroupID, _ who: String
  ) {
    let isSame =
      switch (record, expected.value) {
      case (nil, nil): true
      case (let record?, let value?):
        record.version.rawValue == expected.index && record.value == value
      default: false
      }
    guard !isSame else { return }
    let holds = record.map { "\($0.value) at version \($0.version)" } ?? "nothing"
    report(
      "\(who) holds \(holds) for key \(expected.key), but entry \(expected.index) of \(group) "
        + (expected.value.map { "set it to \($0)" } ?? "deleted it"))
  }

  /// Checks that the state that a replica would load at a restart equals the state that it serves.
  mutating func compare(
    _ snapshot: StateSnapshot, stored: StateSnapshot?, _ group: GroupID, _ who: String
  ) {
    guard let stored else {
      return report("the store of \(who) holds no state of \(group)")
    }
    if let difference = snapshot.difference(from: stored) {
      report(
        "live state of \(group) on \(who) differs from its stored state at entry "
          + "\(snapshot.index): \(difference)")
    }
  }
}

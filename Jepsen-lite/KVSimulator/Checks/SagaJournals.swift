import KVBase
import KVCommand
import KVSaga

/// Sagas whose effects other clients build on while the sagas conflict with each other.
///
/// Each saga appends a line to a journal, whose key is its ID, and credits a purse of its own. It
/// then takes a gate that it shares with a few other sagas. Half of the pivots are refused after
/// retries, during which the others conflict on the gate. Meanwhile, clients append to the journal
/// and spend the credit.
struct SagaJournals: Sendable {
  /// The first letter selects the model of a list for the clients' appends.
  static let prefix = "ledger/"
  private static let sagasPerGate: UInt64 = 4
  private static let credit: Int64 = 10

  private var started: UInt64 = 0

  private static func purse(of id: String) -> String { id + "/purse" }

  /// `name` is unique in the run.
  mutating func next(_ name: String, time: UInt64, _ random: inout SeededRandom)
    -> PlannedOperation
  {
    let created = Workload.sagaCreation(time)
    guard started > 0, random.chance(3, in: 4) else {
      started += 1
      let id = "\(Self.prefix)\(started)"
      let plan = SagaPlan(createdMilliseconds: created, title: "", steps: steps(of: id, &random))
      return PlannedOperation(kind: .saga(plan), key: id)
    }
    let id = "\(Self.prefix)\(started - random.below(min(started, 2)))"
    if random.chance(1, in: 2) { return PlannedOperation(kind: .append(name), key: id) }
    // A pivot shares the key with the credit, and the model of a counter does not know sagas.
    let spend = SagaOperation(
      .default, Bytes(Self.purse(of: id)), .add(delta: -Self.credit, minimum: 0), role: .pivot)
    let plan = SagaPlan(createdMilliseconds: created, title: "spend", steps: [spend])
    return PlannedOperation(kind: .saga(plan), key: name)
  }

  private func steps(of id: String, _ random: inout SeededRandom) -> [SagaOperation] {
    let changes: [(String, KeyMutation, SagaOperation.Role)] = [
      (id, .append(suffix: "order;"), .compensatable),
      (Self.purse(of: id), .add(delta: Self.credit, minimum: 0), .compensatable),
      ("gate/\(started / Self.sagasPerGate)", .put(value: Bytes(id)), .compensatable),
      (id + "/toll", .add(delta: 1, minimum: random.chance(1, in: 2) ? 2 : 0), .pivot),
      (id, .append(suffix: "paid;"), .retriable),
    ]
    var steps = changes.map { SagaOperation(.default, Bytes($0), $1, role: $2) }
    if random.chance(1, in: 3) { steps[0].compensation = .mutation(.append(suffix: "fee;")) }
    steps[3].retries = 2
    return steps
  }

  /// Checks the final records of a saga that has ended under the rules of `ClusterVersion.sixth`.
  static func problem(with record: SagaRecord, in records: [String: String]) -> String? {
    let journal = records["\(record.id)"] ?? ""
    let lines = journal.split(separator: Workload.separator)
    let orders = lines.count { $0 == "order" }
    let fees = lines.count { $0 == "fee" }
    let payments = lines.count { $0 == "paid" }
    let purse = records[purse(of: "\(record.id)")].flatMap { Int64($0) } ?? 0
    let isRight =
      switch record.outcome {
      case .completed: orders == 1 && fees == 0 && payments == 1 && [0, credit].contains(purse)
      case .compensated: orders == fees && fees <= 1 && payments == 0 && purse == 0
      case .resolved where record.hasInexactRestart: true
      case .resolved, nil: orders <= 1 && fees <= orders && payments == 0
      }
    return isRight
      ? nil : "saga \(record.id) is \(record.state), but left '\(journal)' and a purse of \(purse)"
  }
}

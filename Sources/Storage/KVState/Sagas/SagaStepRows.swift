internal import KVBase
internal import KVSaga

/// The rows of the saga steps that a participant has received.
struct SagaStepRows {
  struct Step {
    var run: SagaRun
    var number: Int
    var row: SagaRow
  }

  /// The steps of each coordinator partition, in no particular order. No list is empty.
  private var steps: [GroupID: [Step]] = [:]
  /// Total bytes of the old values that are saved for compensation.
  private(set) var savedValueBytes = 0
  /// Set when `coordinators` changes.
  var haveCoordinatorsChanged = false

  var coordinators: [GroupID] { steps.keys.sorted() }

  func row(_ run: SagaRun, _ number: Int) -> SagaRow? {
    guard let all = steps[run.coordinator] else { return nil }
    return Self.position(run, number, in: all).map { all[$0].row }
  }

  func steps(of run: SagaRun) -> [Step] { steps[run.coordinator]?.filter { $0.run == run } ?? [] }

  private static func position(_ run: SagaRun, _ number: Int, in all: [Step]) -> Int? {
    all.indices.last { all[$0].run == run && all[$0].number == number }
  }

  /// Returns false if the step already has this row.
  mutating func set(_ row: SagaRow, _ run: SagaRun, _ number: Int) -> Bool {
    var all = steps.removeValue(forKey: run.coordinator) ?? []
    defer { steps[run.coordinator] = all }
    if all.isEmpty { haveCoordinatorsChanged = true }
    if let at = Self.position(run, number, in: all) {
      guard all[at].row != row else { return false }
      savedValueBytes -= all[at].row.savedValueBytes
      all[at].row = row
    } else {
      all.append(Step(run: run, number: number, row: row))
    }
    savedValueBytes += row.savedValueBytes
    return true
  }

  /// Removes the steps of the coordinator's ended runs, and returns the names of their rows.
  mutating func removeEnded(of coordinator: GroupID, _ watermarks: SagaWatermarks) -> [Bytes] {
    guard var all = steps.removeValue(forKey: coordinator) else { return [] }
    var names: [Bytes] = []
    all.removeAll {
      guard watermarks.hasEnded($0.run) else { return false }
      savedValueBytes -= $0.row.savedValueBytes
      names.append(SagaRowName.of($0.run, $0.number))
      return true
    }
    if all.isEmpty { haveCoordinatorsChanged = true } else { steps[coordinator] = all }
    return names
  }
}

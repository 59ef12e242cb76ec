/// Checks that no ID is issued twice.
///
/// A `generate` operation has the ID in `value`. Keys are ignored.
enum UniqueIDModel {
  static let name = "uniqueness of ids"

  static func check(_ history: [HistoryOperation]) -> Verdict {
    var known: [HistoryValue: Int] = [:]
    for position in history.indices where history[position].kind == .generate {
      guard history[position].outcome == .ok, let id = history[position].value else { continue }
      if let first = known.updateValue(position, forKey: id) {
        return ModelOutcome.verdict(
          name, history, key: history[position].key,
          ModelFinding(
            text: "ID \(id.json) was issued twice, to processes "
              + "\(history[first].process) and \(history[position].process)",
            operations: [first, position]), "counting")
      }
    }
    guard !known.isEmpty else {
      return Verdict(
        name, .invalid, method: "counting", text: "No ID was issued, so nothing was checked.")
    }
    return Verdict(
      name, .passed, method: "counting", text: "\(known.count) IDs issued, no duplicates.")
  }
}

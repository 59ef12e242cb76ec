internal import KVSimulator

/// The value of `--faults`: which faults of a plan to inject, by number, and optionally for how
/// long.
struct FaultSelection: Hashable, Sendable {
  struct Kept: Hashable, Sendable {
    /// Position of the fault in the plan, counted from 1.
    var number: Int
    /// A duration that replaces the one in the plan.
    var milliseconds: UInt64?

    init(number: Int, milliseconds: UInt64? = nil) {
      self.number = number
      self.milliseconds = milliseconds
    }
  }

  /// The selected faults, in ascending order of number.
  var kept: [Kept]

  init(kept: [Kept]) { self.kept = kept }

  /// Parses a list such as `3,7:120,12`, which selects three faults and sets the duration of fault
  /// 7 to 120 ms. The numbers must ascend. `none` selects no faults. Returns `nil` for any other
  /// syntax.
  init?(parsing text: String) {
    kept = []
    if text.lowercased() == "none" { return }
    for item in text.split(separator: ",", omittingEmptySubsequences: false) {
      let parts = item.split(separator: ":", omittingEmptySubsequences: false)
      guard parts.count <= 2, let number = Int(parts[0]), number > (kept.last?.number ?? 0) else {
        return nil
      }
      var one = Kept(number: number)
      if parts.count == 2 {
        let range = 1...SimulationArguments.maximumSeconds * 1000
        guard let milliseconds = UInt64(parts[1]), range.contains(milliseconds) else { return nil }
        one.milliseconds = milliseconds
      }
      kept.append(one)
    }
  }

  var text: String {
    if kept.isEmpty { return "none" }
    return kept.map { one in
      one.milliseconds.map { "\(one.number):\($0)" } ?? "\(one.number)"
    }.joined(separator: ",")
  }

  /// Returns the selected faults of `plan`, or `nil` if any selected number is not in the plan.
  func applied(to plan: KVSimulator.FaultPlan) -> KVSimulator.FaultPlan? {
    var faults: [PlannedFault] = []
    for one in kept {
      guard plan.faults.indices.contains(one.number - 1) else { return nil }
      var fault = plan.faults[one.number - 1]
      if let milliseconds = one.milliseconds {
        fault.lengthNanoseconds = milliseconds * 1_000_000
      }
      faults.append(fault)
    }
    return KVSimulator.FaultPlan(faults: faults)
  }
}

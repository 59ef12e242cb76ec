/// Searches for the smallest set of faults that still causes a violation.
///
/// It first removes faults by delta debugging (Zeller and Hildebrandt, "Simplifying and isolating
/// failure-inducing input", 2002) and then shortens the remaining ones.
///
/// Removing a fault shifts the timing of everything after it, so a violation that needs a rare
/// coincidence may disappear. A schedule that is already small is therefore tried in several
/// variants, which have the same faults but different random choices.
struct FaultShrinker {
  /// A selection of faults, and a variant number that determines the run's other random choices.
  struct Schedule: Hashable, Sendable {
    var faults: FaultSelection
    var variant: UInt64 = 0
  }

  /// Number of variants (runs with the same faults but different random choices) in which the
  /// removal of a fault is tried, once no more faults can be removed with a single variant.
  static let variants: UInt64 = 16

  /// Runs the simulation with these faults in each variant (set of random choices). Returns the
  /// first variant that reproduces the original violation, if any.
  private let fails: (FaultSelection, _ variants: [UInt64]) async -> UInt64?
  /// Whether the budget allows another run, given the number of runs so far.
  private let hasBudget: (_ runs: Int) -> Bool

  private(set) var best: Schedule
  private(set) var runs = 0
  private(set) var isComplete = true
  private var seen: Set<Schedule> = []

  /// Creates a shrinker. `start` must be a selection that is known to fail.
  init(
    _ start: FaultSelection,
    fails: @escaping (FaultSelection, _ variants: [UInt64]) async -> UInt64?,
    hasBudget: @escaping (_ runs: Int) -> Bool
  ) {
    best = Schedule(faults: start)
    self.fails = fails
    self.hasBudget = hasBudget
  }

  private var kept: [FaultSelection.Kept] { best.faults.kept }

  /// Shrinks `best`. `lengths` returns the duration of a fault in the original plan, in
  /// milliseconds.
  mutating func shrink(lengths: (_ number: Int) -> UInt64) async {
    await dropFaults(inVariants: 1)
    await dropFaults(inVariants: Self.variants)
    await shorten(lengths)
    // Shortening one fault may have made another fault unnecessary.
    await dropFaults(inVariants: Self.variants)
  }

  private mutating func accepts(_ faults: FaultSelection, inVariants count: UInt64) async -> Bool {
    var variants = [best.variant]
    for variant in 0..<count where variant != best.variant && variants.count < Int(count) {
      variants.append(variant)
    }
    variants = variants.filter {
      seen.insert(Schedule(faults: faults, variant: $0)).inserted
    }
    guard !variants.isEmpty else { return false }
    guard hasBudget(runs) else {
      isComplete = false
      return false
    }
    runs += variants.count
    guard let variant = await fails(faults, variants) else { return false }
    best = Schedule(faults: faults, variant: variant)
    return true
  }

  private mutating func dropFaults(inVariants variants: UInt64) async {
    if await accepts(FaultSelection(kept: []), inVariants: variants) { return }
    var parts = variants == 1 ? 2 : kept.count
    while kept.count > 1, isComplete {
      let count = kept.count
      parts = min(parts, count)
      if await dropOnePart(of: parts, inVariants: variants) {
        parts = max(parts - 1, 2)
      } else if parts == count {
        return
      } else {
        parts *= 2
      }
    }
  }

  /// Splits the faults into `parts` groups and tries a run without each group in turn. Returns true
  /// as soon as one of these runs still fails.
  private mutating func dropOnePart(of parts: Int, inVariants variants: UInt64) async -> Bool {
    let all = kept
    for part in 0..<parts {
      var remaining = all
      remaining.removeSubrange(all.count * part / parts..<all.count * (part + 1) / parts)
      if await accepts(FaultSelection(kept: remaining), inVariants: variants) { return true }
    }
    return false
  }

  /// Halves the duration of each fault for as long as the run still fails, the duration exceeds 40
  /// ms and the budget lasts.
  private mutating func shorten(_ lengths: (Int) -> UInt64) async {
    for position in kept.indices {
      while isComplete {
        let length = kept[position].milliseconds ?? lengths(kept[position].number)
        guard length > 40 else { break }
        var candidate = best.faults
        candidate.kept[position].milliseconds = length / 2
        if !(await accepts(candidate, inVariants: 2)) { break }
      }
    }
  }
}

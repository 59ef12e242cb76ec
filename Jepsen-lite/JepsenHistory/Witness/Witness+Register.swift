extension Witness {
  /// Returns a small set of a register's operations that demonstrates a violation, with an
  /// explanation.
  ///
  /// `steps` is the key's whole history, which is known not to be linearizable. `suspects` are the
  /// indexes in `steps` at which the check failed. Returns `nil` if the violation cannot be
  /// reproduced within the limits.
  static func ofRegister(
    _ operations: [HistoryOperation], steps: [LinearizabilityStep], suspects: [Int],
    initial: Int64 = 0
  ) -> Witness? {
    guard let found = Reduced(steps, suspects: suspects, initial: initial) else { return nil }
    let kept = found.positions.sorted { steps[$0].start < steps[$1].start }
    let words = RegisterExplanation(operations, steps, initial: initial)
    return Witness(
      key: operations.first?.key ?? "", operations: kept.map { operations[steps[$0].source] },
      explanation: words.explain(kept, found.dropped, isIrreducible: found.isIrreducible))
  }

  /// A witness after shrinking. `positions` holds the indexes of its operations in the key's
  /// history.
  struct Reduced: Sendable {
    var positions: [Int] = []
    var dropped = WitnessRegister.DroppedWrites.anyTime
    var isIrreducible = false

    /// A witness with more operations than this is too long to read, so the initializer keeps
    /// looking for a smaller one.
    private static let readableSize = 20
    private static let nearby = 256

    init?(_ steps: [LinearizabilityStep], suspects: [Int], initial: Int64) {
      let register = WitnessRegister(steps, initial: initial)
      if !suspects.isEmpty && suspects.count <= steps.count {
        for mode in [WitnessRegister.DroppedWrites.anyTime, .ownTime] {
          if improve(suspects, whole: true, mode, register), positions.count <= Self.readableSize {
            return
          }
        }
      }
      let near = Self.byNearness(steps, suspects)
      if improve(Array(near.prefix(Self.nearby)), whole: false, .anyTime, register),
        positions.count <= Self.readableSize
      {
        return
      }
      if improve(Array(near.prefix(Self.nearby / 4)), whole: false, .ownTime, register),
        positions.count <= Self.readableSize
      {
        return
      }
      let isFound = improve(near, whole: false, .anyTime, register)
      if positions.isEmpty && !isFound { return nil }
    }

    /// Shrinks the operations in `candidates` to a witness, and keeps the witness if it is the
    /// smallest so far. Returns false if no violation could be confirmed within the limits.
    private mutating func improve(
      _ candidates: [Int], whole: Bool, _ mode: WitnessRegister.DroppedWrites,
      _ register: WitnessRegister
    ) -> Bool {
      var reducer = WitnessReducer()
      let found = reducer.reduce(candidates, firstSize: whole ? candidates.count : 16) {
        register.isViolated(keeping: $0, mode)
      }
      guard let found else { return false }
      if positions.isEmpty || found.positions.count < positions.count {
        positions = found.positions
        isIrreducible = found.isIrreducible
        dropped = mode
      }
      return true
    }

    /// Returns all indexes of `steps`, starting with `suspects`. The other operations follow in
    /// ascending order of their distance in time from the nearest of the first 16 suspects.
    private static func byNearness(_ steps: [LinearizabilityStep], _ suspects: [Int]) -> [Int] {
      let points = suspects.prefix(16).map { steps[$0] }
      let isSuspect = Set(suspects)
      let distances = steps.map { step in
        points.reduce(UInt64.max) { least, point in
          let end = step.end ?? step.start
          let pointEnd = point.end ?? point.start
          let distance =
            end < point.start
            ? point.start - end : pointEnd < step.start ? step.start - pointEnd : 0
          return min(least, distance)
        }
      }
      return suspects
        + steps.indices.filter { !isSuspect.contains($0) }.sorted {
          distances[$0] != distances[$1] ? distances[$0] < distances[$1] : $0 < $1
        }
    }
  }
}

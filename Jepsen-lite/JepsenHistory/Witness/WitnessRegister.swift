/// Builds subhistories of one register by dropping operations, for shrinking a witness. A violation
/// in such a subhistory is also a violation in the whole history.
///
/// Dropping a read or a failed cas only removes information. A dropped write may still have taken
/// effect once, so it remains as an optional write. With `.anyTime` it may take effect at any time.
/// With `.ownTime` it may do so only between its start and its end. If it is the only source of its
/// value, it must also take effect before that value was first observed. A dropped cas is weakened
/// to such a write.
///
/// Only the dropped writes that could matter are included. These are the writes of values that the
/// subhistory reads or expects, plus enough other writes to explain each failed cas.
struct WitnessRegister {
  enum DroppedWrites: Sendable { case anyTime, ownTime }

  let steps: [LinearizabilityStep]
  let initial: Int64
  /// The writes and compare-and-sets, sorted by new value and then by index.
  private let writers: [(value: Int64, position: Int)]
  private let unusedValue: Int64
  /// For each entry of `writers`, the time at which its value was first observed. The write must
  /// have taken effect by then. `UInt64.max` if the value was never observed or has another
  /// possible source.
  private var foundBy: [UInt64] = []

  init(_ steps: [LinearizabilityStep], initial: Int64) {
    self.steps = steps
    self.initial = initial
    var writers: [(value: Int64, position: Int)] = []
    var highest = initial
    for (position, step) in steps.enumerated() {
      switch step.action {
      case .write(let value), .compareAndSet(_, let value): writers.append((value, position))
      default: break
      }
      highest = max(highest, Self.greatest(step.action))
    }
    var isSorted = true
    for index in writers.indices.dropFirst() where writers[index].value < writers[index - 1].value {
      isSorted = false
    }
    if !isSorted {
      writers.sort { $0.value != $1.value ? $0.value < $1.value : $0.position < $1.position }
    }
    self.writers = writers
    unusedValue = highest + 1
    foundBy = Array(repeating: .max, count: writers.count)
    for step in steps {
      switch (step.action, step.end) {
      case (.read(let value), let end?), (.compareAndSet(let value, _), let end?):
        let index = firstWriter(of: value)
        guard value != initial, index < writers.count, writers[index].value == value,
          index + 1 == writers.count || writers[index + 1].value != value
        else { continue }
        foundBy[index] = min(foundBy[index], end)
      default: continue
      }
    }
  }

  /// Returns the latest time at which a dropped write can have taken effect, or `nil` if there is
  /// no known bound.
  private func latestEnd(ofWriter index: Int) -> UInt64? {
    let end = steps[writers[index].position].end
    return foundBy[index] == .max ? end : min(foundBy[index], end ?? .max)
  }

  private static func greatest(_ action: LinearizabilityStep.Action) -> Int64 {
    switch action {
    case .read(let value), .write(let value), .differs(let value): value
    case .compareAndSet(let expected, let new): max(expected, new)
    case .add, .addReturning: 0
    }
  }

  private func firstWriter(of value: Int64) -> Int {
    writers.countSorted { $0.value < value }
  }

  private struct Part {
    /// Values that an operation in the subhistory read or expected.
    var mentioned: Set<Int64> = []
    var mismatches = 0
    var writers = 0

    init(_ steps: [LinearizabilityStep], _ kept: [Int]) {
      for position in kept {
        switch steps[position].action {
        case .read(let value): mentioned.insert(value)
        case .differs(let value):
          mentioned.insert(value)
          mismatches += 1
        case .compareAndSet(let expected, _):
          mentioned.insert(expected)
          writers += 1
        case .write: writers += 1
        case .add, .addReturning: break
        }
      }
    }
  }

  /// Finds dropped writes whose values the kept operations read or expected, at most `kept.count`
  /// per value. Returns their indexes in `writers`.
  private func mentionedWriters(_ part: Part, _ kept: [Int]) -> [Int] {
    let isKept = Set(kept)
    var indices: [Int] = []
    for value in part.mentioned {
      var index = firstWriter(of: value)
      var found = 0
      while index < writers.count && writers[index].value == value && found < kept.count {
        if !isKept.contains(writers[index].position) {
          indices.append(index)
          found += 1
        }
        index += 1
      }
    }
    return indices.sorted()
  }

  /// Builds a subhistory from the operations in `kept`, in the given order. The relevant dropped
  /// writes follow, as writes that may take effect at any time or never.
  func part(keeping kept: [Int]) -> [LinearizabilityStep] {
    let part = Part(steps, kept)
    var result = kept.map { steps[$0] }
    func addWrite(_ value: Int64) {
      result.append(LinearizabilityStep(action: .write(value), start: 0, end: nil, source: -1))
    }
    let mentioned = mentionedWriters(part, kept)
    for index in mentioned { addWrite(writers[index].value) }
    let others = writers.count - part.writers - mentioned.count
    for index in 0..<max(0, min(others, part.mismatches)) { addWrite(unusedValue + Int64(index)) }
    return result
  }

  /// Returns whether the operations in `kept` are a violation on their own, or `nil` if that could
  /// not be decided.
  func isViolated(keeping kept: [Int], _ dropped: DroppedWrites) -> Bool? {
    switch dropped {
    case .anyTime:
      let part = part(keeping: kept)
      switch RegisterZones.decide(part, initial: initial) {
      case .linearizable: return false
      case .violated: return true
      case .notApplicable:
        let items = part.map {
          WitnessSearch.Item(step: $0, end: $0.end, isOptional: $0.end == nil)
        }
        return WitnessSearch.isLinearizable(items, initial: initial).map { !$0 }
      }
    case .ownTime:
      guard let items = itemsAtTheirTime(keeping: kept) else { return nil }
      return WitnessSearch.isLinearizable(items, initial: initial).map { !$0 }
    }
  }

  private func itemsAtTheirTime(keeping kept: [Int]) -> [WitnessSearch.Item]? {
    guard kept.count <= WitnessSearch.maximumItems else { return nil }
    let part = Part(steps, kept)
    var items = kept.map {
      WitnessSearch.Item(step: steps[$0], end: steps[$0].end, isOptional: steps[$0].end == nil)
    }
    let mentioned = mentionedWriters(part, kept)
    for index in mentioned { items.append(writeAtItsTime(index)) }
    guard items.count <= WitnessSearch.maximumItems else { return nil }
    if part.mismatches > 0 {
      let isUsed = Set(kept + mentioned.map { writers[$0].position })
      items += widest(items, but: isUsed, copies: part.mismatches)
    }
    return items
  }

  private func writeAtItsTime(_ index: Int, value: Int64? = nil) -> WitnessSearch.Item {
    var step = steps[writers[index].position]
    step.action = .write(value ?? writers[index].value)
    step.end = latestEnd(ofWriter: index)
    return WitnessSearch.Item(step: step, end: step.end, isOptional: true)
  }

  /// Selects dropped writes that could explain why a cas in `items` failed. Only a write's timing
  /// matters, so a write is omitted if another one can take effect at all the same points among
  /// `items`. Each selected write is returned `copies` times, once for every failed cas.
  private func widest(
    _ items: [WitnessSearch.Item], but isUsed: Set<Int>, copies: Int
  ) -> [WitnessSearch.Item] {
    let ends = items.compactMap(\.end).sorted()
    let starts = items.map(\.step.start).sorted()
    func countBelow(_ bound: UInt64, _ sorted: [UInt64]) -> Int {
      sorted.countSorted { $0 < bound }
    }
    // Group the writes by how many of `items` ended before the write started. In each group, keep
    // the write that can take effect latest. Its `reach` is the number of `items` that started by
    // the time the write ended.
    var best: [(reach: Int, index: Int)?] = Array(repeating: nil, count: ends.count + 1)
    for (index, writer) in writers.enumerated() where !isUsed.contains(writer.position) {
      let after = countBelow(steps[writer.position].start, ends)
      let reach =
        latestEnd(ofWriter: index).map { $0 == .max ? starts.count : countBelow($0 + 1, starts) }
        ?? starts.count + 1
      if best[after].map({ $0.reach < reach }) ?? true { best[after] = (reach, index) }
    }
    var result: [WitnessSearch.Item] = []
    var furthest = -1
    for case let found? in best where found.reach > furthest {
      furthest = found.reach
      for _ in 0..<copies {
        result.append(writeAtItsTime(found.index, value: unusedValue + Int64(result.count)))
      }
    }
    return result
  }
}

internal import KVBase

/// A rotating set of active keys. A key is replaced by a new one after `usesPerKey` uses, so that
/// neither a record nor a key's history grows without bound.
final class RotatingKeys: Sendable {
  private struct State: Sendable {
    var numbers: [Int]
    var uses: [Int]
    var next: Int
  }

  private let prefix: String
  private let usesPerKey: Int
  private let state: Locked<State>

  init(_ prefix: String, keys: Int, usesPerKey: Int) {
    self.prefix = prefix
    self.usesPerKey = usesPerKey
    state = Locked(
      State(numbers: Array(0..<keys), uses: [Int](repeating: 0, count: keys), next: keys))
  }

  /// Returns a random active key without counting a use.
  func pick(_ random: inout SeededRandom) -> String {
    let (number, count) = state.withLock { ($0.numbers, $0.numbers.count) }
    return "\(prefix)-\(number[Int(random.below(UInt64(count)))])"
  }

  /// Returns a random active key and counts one use of it.
  func use(_ random: inout SeededRandom) -> String { numberedUse(&random).key }

  /// As `use`, and also returns the number of the key's earlier uses.
  func numberedUse(_ random: inout SeededRandom) -> (key: String, number: Int) {
    let drawn = random.next()
    return state.withLock { state in
      let position = Int(drawn % UInt64(state.numbers.count))
      let use = ("\(prefix)-\(state.numbers[position])", state.uses[position])
      state.uses[position] += 1
      if state.uses[position] >= usesPerKey {
        state.numbers[position] = state.next
        state.uses[position] = 0
        state.next += 1
      }
      return use
    }
  }

  /// Every key that has ever been active.
  var all: [String] { state.withLock { (0..<$0.next).map { "\(prefix)-\($0)" } } }
}

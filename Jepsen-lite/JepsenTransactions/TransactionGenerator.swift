internal import JepsenHistory
internal import KVBase

/// Generates list-append histories from a seed, by executing random transactions in a serial order.
/// Histories of registers are derived from them.
struct TransactionGenerator {
  /// A full list is replaced by a new key, which bounds the size of a read.
  private static let maximumLength = 32
  /// The time between two commits.
  private static let interval = 10

  private var random: SeededRandom
  private var lists: [(key: String, elements: [HistoryValue])] = []
  private var lastElement: Int64 = 0

  init(seed: UInt64) { random = SeededRandom(seed: seed) }

  /// Returns up to seven transactions. Three quarters of the histories are corrupted, which does
  /// not always make them invalid.
  mutating func smallHistory() -> [HistoryOperation] {
    var history = history(count: 2 + below(6), keys: 1 + below(3), clients: 1 + below(16))
    for _ in 0..<below(4) { corrupt(&history) }
    return history
  }

  /// Returns up to eight transactions on registers. In a third of the histories, blind writes and
  /// reads of random versions overlap, which leaves the order of the versions to the search.
  mutating func smallRegisterHistory() -> [HistoryOperation] {
    guard below(3) == 0 else { return Self.registers(smallHistory()) }
    let writes = (0..<2 + below(3)).map { number in
      (0..<3).filter { _ in below(3) > 0 }.map {
        RegisterStep(isWrite: true, key: "k\($0)", value: .integer(Int64(number)))
      }
    }
    let versions = Dictionary(grouping: writes.joined(), by: \.key)
    let reads = (0..<2 + below(3)).map { _ in
      (0..<3).compactMap { key -> RegisterStep? in
        guard let written = versions["k\(key)"], below(4) > 0 else { return nil }
        return RegisterStep(
          isWrite: false, key: "k\(key)", value: written[below(written.count)].value)
      }
    }
    return (writes + reads).enumerated().map { process, steps in
      let start = UInt64(process < writes.count ? below(10) : below(30))
      return HistoryOperation(
        process: process, kind: .txn, key: "", value: RegisterStep.transaction(steps),
        startNanoseconds: start, endNanoseconds: start + 10 + UInt64(below(40)),
        outcome: below(10) == 0 ? .unknown : .ok)
    }
  }

  /// Replaces each list with a register that holds its last element. A valid history stays valid.
  static func registers(_ history: [HistoryOperation]) -> [HistoryOperation] {
    history.map { operation in
      let steps = (operation.microOperations ?? []).map { step -> RegisterStep in
        switch step {
        case .append(let key, let element): RegisterStep(isWrite: true, key: key, value: element)
        case .read(let key, let list): RegisterStep(isWrite: false, key: key, value: list?.last)
        }
      }
      var operation = operation
      operation.value = RegisterStep.transaction(steps)
      return operation
    }
  }

  /// Returns a strictly serializable history, including aborted and indeterminate transactions.
  mutating func history(count: Int, keys: Int, clients: Int) -> [HistoryOperation] {
    lists = (0..<keys).map { ("k\($0)", []) }
    let reach = clients * Self.interval / 2
    return (0..<count).map { number in
      let outcome: HistoryOperation.Outcome =
        switch below(10) {
        case 0: .refused("aborted")
        case 1: .unknown
        default: .ok
        }
      let before = lists
      let steps = (0...below(4)).map { _ in step(hasResult: outcome == .ok) }
      if outcome != .ok, outcome != .unknown || below(2) == 0 { lists = before }
      for index in lists.indices where lists[index].elements.count >= Self.maximumLength {
        lists[index] = ("k\(index)-\(number)", [])
      }
      let commit = reach + number * Self.interval
      let start = commit - below(reach)
      // A client may stop waiting before its transaction commits.
      let end = outcome == .unknown ? start : commit + below(reach)
      return HistoryOperation(
        process: number % clients, transaction: steps, startNanoseconds: UInt64(start),
        endNanoseconds: UInt64(end), outcome: outcome)
    }
  }

  /// Changes the outcome, the interval or the reads of a random transaction, or the order of two
  /// elements in all reads.
  mutating func corrupt(_ history: inout [HistoryOperation]) {
    let index = below(history.count)
    let list = below(lists.count)
    let one = element(of: list)
    let other = element(of: list)
    switch below(10) {
    case 0: history[index].outcome = [.ok, .unknown, .refused("aborted")][below(3)]
    case 1, 2:
      let start = UInt64(below((history.count + 8) * Self.interval))
      history[index].startNanoseconds = start
      history[index].endNanoseconds = start + 5
    case 3, 4:
      for index in history.indices {
        Self.changeReads(&history[index]) { $0.map { $0 == one ? other : $0 == other ? one : $0 } }
      }
    case 5: Self.changeReads(&history[index]) { below(2) == 0 ? $0 + [one] : $0 }
    case 6: Self.changeReads(&history[index]) { $0.filter { $0 != one } }
    default:
      // The transaction reads an old snapshot, followed by its own appends.
      var own: Set<HistoryValue> = []
      for case .append(_, let element) in history[index].microOperations ?? [] {
        own.insert(element)
      }
      Self.changeReads(&history[index]) { elements in
        elements.filter { own.contains($0) || ($0.integer ?? 0) < (one.integer ?? 0) }
      }
    }
  }

  private static func changeReads(
    _ operation: inout HistoryOperation, _ change: ([HistoryValue]) -> [HistoryValue]
  ) {
    let steps: [MicroOperation] = (operation.microOperations ?? []).map { step in
      guard case .read(let key, let elements?) = step else { return step }
      return .read(key: key, elements: change(elements))
    }
    operation = HistoryOperation(
      process: operation.process, transaction: steps, startNanoseconds: operation.startNanoseconds,
      endNanoseconds: operation.endNanoseconds, outcome: operation.outcome)
  }

  private mutating func step(hasResult: Bool) -> MicroOperation {
    let index = below(lists.count)
    guard below(2) == 0 else {
      return .read(key: lists[index].key, elements: hasResult ? lists[index].elements : nil)
    }
    lastElement += 1
    lists[index].elements.append(.integer(lastElement))
    return .append(key: lists[index].key, element: .integer(lastElement))
  }

  /// Usually returns an element of the list, and sometimes an aborted or a foreign one.
  private mutating func element(of list: Int) -> HistoryValue {
    let elements = lists[list].elements
    guard !elements.isEmpty, below(8) > 0 else {
      return .integer(Int64(1 + below(Int(lastElement) + 1)))
    }
    return elements[below(elements.count)]
  }

  private mutating func below(_ limit: Int) -> Int { Int(random.below(UInt64(limit))) }
}

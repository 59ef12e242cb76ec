/// Checks transfers between accounts that are stored in one record.
///
/// A `transfer` has `from`, `to` and `amount` in `value`. A `read` has all balances in `value` as a
/// `.map`, and a `write` of a `.map` sets all balances. Each key is a separate bank.
///
/// The bank starts with `initial` if that is given. Otherwise, if the history has writes, all
/// balances start at 0. If it has none, the possible initial balances are derived from the first
/// read to complete, by undoing subsets of the transfers that had started by then.
///
/// If the history has no writes, the check first compares the totals of all reads. The check then
/// searches for a linearization, treating all balances together as one state. If negative balances
/// are forbidden, a transfer that would produce one is illegal.
final class BankModel: SearchModel {
  static let name = "linearizability of banks"
  /// Maximum number of candidate initial states when the initial balances are unknown.
  private static let maximumInitialStates = 4096

  private enum Action: Hashable {
    case read(Int64)
    case write(Int64)
    case transfer(from: Int, to: Int, amount: Int64)
  }

  private struct Problem: Error { var text: String }

  private var accounts: [ExactText: Int] = [:]
  private var names: [String] = []
  private let allowsNegative: Bool
  /// For each state number, the balances of all accounts.
  private var states: [[Int64]] = []
  private var numbers: [[Int64]: Int64] = [:]
  private var actions: [Action] = []
  private var actionNumbers: [Action: Int32] = [:]
  private var hasWrites = false
  private struct Edge: Hashable {
    var from: Int64
    var action: Int
  }
  private var edges: [Edge: Int64?] = [:]

  private init(allowsNegative: Bool) { self.allowsNegative = allowsNegative }

  static func check(_ history: [HistoryOperation], _ checker: LinearizabilityChecker) -> Verdict {
    let deadline = Deadline(checker.bounds.seconds)
    return ModelOutcome.verdict(name, history) { _, positions in
      let model = BankModel(allowsNegative: checker.allowsNegativeBalances)
      do {
        return try model.decide(history, positions.map { Int($0) }, checker, deadline)
      } catch let problem as Problem {
        return .invalid(problem.text)
      } catch {
        return .invalid("\(error)")
      }
    }
  }

  private func decide(
    _ history: [HistoryOperation], _ positions: [Int], _ checker: LinearizabilityChecker,
    _ deadline: Deadline
  ) throws -> ModelOutcome {
    let positions = positions.filter {
      history[$0].mayHaveHappened
        && !(history[$0].kind == .read && history[$0].outcome == .unknown)
    }
    for position in positions { try nameAccounts(history[position]) }
    if let initial = checker.initial { try nameAccounts(in: initial) }
    if let outcome = try totals(history, positions, checker.initial) { return outcome }
    var input: [SearchSpace.Input] = []
    for position in positions {
      input.append(
        SearchSpace.Input(
          action: try number(history[position]), start: history[position].startNanoseconds,
          end: history[position].knownEnd))
    }
    let starts: [Int64]
    if let initial = checker.initial {
      starts = [state(try balances(initial))]
    } else if let found = try self.initialStates(input) {
      starts = found
    } else {
      return .undecided(
        "cannot infer the initial balances, because the first read overlaps too many transfers; "
          + "specify them with jepsen-lite check --initial")
    }
    return SearchedOutcome.decide(input, self, initial: starts, checker.bounds, deadline) {
      finding(history, positions, input, starts, stuckAt: $0, checker.bounds)
    }
  }

  private func finding(
    _ history: [HistoryOperation], _ positions: [Int], _ input: [SearchSpace.Input],
    _ starts: [Int64], stuckAt: Int, _ bounds: LinearizabilityChecker.Bounds
  ) -> ModelFinding {
    // Give each update a second action number. The witness reducer uses it for an update that it
    // has dropped from the witness, which may or may not have taken effect.
    var dropped: [Int32?] = []
    for action in actions.indices {
      if case .read = actions[action] {
        dropped.append(nil)
      } else {
        dropped.append(Int32(actions.count))
        actions.append(actions[action])
      }
    }
    let witness = OwnTimeWitness(
      input: input, model: self, initial: starts, dropped: dropped,
      freeStarts: { (try? self.initialStates($0, isFree: true)) ?? nil },
      bounds: .init(bounds), modelOf: { _ in self })
    let horizon = input[stuckAt].end ?? .max
    let found =
      witness.reduce(stuckAt: stuckAt)
      ?? .init(
        positions: input.indices.filter { input[$0].start <= horizon }, isIrreducible: false,
        isFromAnyState: false)
    return SearchedOutcome.finding(
      found, of: positions, in: history, stuckAt: stuckAt,
      because: "No order of these operations that respects real time explains their results.")
  }

  // MARK: Parsing operations

  private func nameAccounts(_ operation: HistoryOperation) throws {
    switch (operation.kind, operation.value) {
    case (.read, nil): break
    case (.read, let value?), (.write, let value?): try nameAccounts(in: value)
    case (.transfer, .map(let fields)?):
      for field in fields where field.name == "from" || field.name == "to" {
        name(field.value.text ?? field.value.json)
      }
    default: throw Problem(text: "operation not supported by this model: \(operation.citation)")
    }
  }

  private func nameAccounts(in value: HistoryValue) throws {
    guard case .map(let fields) = value else {
      throw Problem(text: "expected a map of account balances, found \(value.json)")
    }
    for field in fields { name(field.name) }
  }

  private func name(_ account: String) {
    if accounts[ExactText(account)] == nil {
      accounts[ExactText(account)] = names.count
      names.append(account)
    }
  }

  private func balances(_ value: HistoryValue?) throws -> [Int64] {
    var balances = [Int64](repeating: 0, count: names.count)
    guard case .map(let fields)? = value else { return balances }
    for field in fields {
      guard let account = accounts[ExactText(field.name)], let balance = field.value.integer else {
        throw Problem(text: "an account balance is not an integer: \(field.value.json)")
      }
      balances[account] = balance
    }
    return balances
  }

  private func number(_ operation: HistoryOperation) throws -> Int32 {
    let action: Action
    switch operation.kind {
    case .read: action = .read(state(try balances(operation.value)))
    case .write:
      action = .write(state(try balances(operation.value)))
      hasWrites = true
    default:
      guard case .map(let fields)? = operation.value,
        let from = fields.first(where: { $0.name == "from" })?.value,
        let to = fields.first(where: { $0.name == "to" })?.value,
        let amount = fields.first(where: { $0.name == "amount" })?.value.integer,
        let source = accounts[ExactText(from.text ?? from.json)],
        let target = accounts[ExactText(to.text ?? to.json)]
      else {
        throw Problem(
          text: "a transfer needs the fields from, to and amount (an integer): "
            + operation.citation)
      }
      action = .transfer(from: source, to: target, amount: amount)
    }
    if let known = actionNumbers[action] { return known }
    actionNumbers[action] = Int32(actions.count)
    actions.append(action)
    return Int32(actions.count - 1)
  }

  private func state(_ balances: [Int64]) -> Int64 {
    if let known = numbers[balances] { return known }
    numbers[balances] = Int64(states.count)
    states.append(balances)
    return Int64(states.count - 1)
  }

  // MARK: Totals

  /// Checks that money is conserved: if the history has no writes, every read must see the same
  /// total. Also checks for negative balances if those are forbidden.
  private func totals(
    _ history: [HistoryOperation], _ positions: [Int], _ initial: HistoryValue?
  ) throws -> ModelOutcome? {
    var expected = try initial.map { try balances($0).reduce(0, &+) }
    var first: Int?
    let hasWrites = positions.contains { history[$0].kind == .write }
    for position in positions where history[position].kind == .read {
      let found = try balances(history[position].value)
      if !allowsNegative, let account = found.firstIndex(where: { $0 < 0 }) {
        return .violated(
          "negative balance: a read returned \(found[account]) for account \(names[account])",
          [position], method: "totals")
      }
      let total = found.reduce(0, &+)
      if let expected, expected != total, !hasWrites {
        return .violated(
          "a read saw a total of \(total) across all accounts, expected \(expected)",
          [position] + (first.map { [$0] } ?? []), method: "totals")
      }
      if expected == nil {
        expected = total
        first = position
      }
    }
    return nil
  }

  /// Derives the possible initial balances from the first read to complete, by undoing transfers. A
  /// transfer that definitely took effect before that read started is always undone. Any other
  /// transfer that started before the read ended is tried both ways. Returns `nil` if there are too
  /// many candidates.
  ///
  /// If the history has writes or `input` has no read, the only candidate is a bank with all
  /// balances at 0.
  ///
  /// - Parameter isFree: True if `input` is only part of a history, and the earlier operations are
  ///   unknown. If the history also has writes, the result is `nil`.
  private func initialStates(_ input: [SearchSpace.Input], isFree: Bool = false) throws -> [Int64]?
  {
    var first: SearchSpace.Input?
    for operation in input {
      guard case .read = actions[Int(operation.action)], let end = operation.end else { continue }
      if end < (first?.end ?? UInt64.max) { first = operation }
    }
    if isFree && hasWrites { return nil }
    guard let first, case .read(let seen) = actions[Int(first.action)], !hasWrites else {
      return [state([Int64](repeating: 0, count: names.count))]
    }
    var found: Set<[Int64]> = [states[Int(seen)]]
    for operation in input where operation.start <= (first.end ?? 0) {
      guard case .transfer(let from, let to, let amount) = actions[Int(operation.action)] else {
        continue
      }
      let isSure = !operation.isOptional && operation.end.map { $0 < first.start } ?? false
      let before = found.map { balances in
        var balances = balances
        balances[from] &+= amount
        balances[to] &-= amount
        return balances
      }
      found = isSure ? Set(before) : found.union(before)
      if found.count > Self.maximumInitialStates { return nil }
    }
    let possible = found.filter { balances in allowsNegative || balances.allSatisfy { $0 >= 0 } }
    return possible.sorted { $0.lexicographicallyPrecedes($1) }.map { state($0) }
  }

  // MARK: Sequential specification

  func next(_ action: Int, after state: Int64) -> Int64? {
    switch actions[action] {
    case .read(let seen): return seen == state ? state : nil
    case .write(let new): return new
    case .transfer(let from, let to, let amount):
      let edge = Edge(from: state, action: action)
      if let known = edges[edge] { return known }
      var balances = states[Int(state)]
      balances[from] &-= amount
      balances[to] &+= amount
      let isPossible = allowsNegative || (balances[from] >= 0 && balances[to] >= 0)
      let after = isPossible ? self.state(balances) : nil
      edges[edge] = .some(after)
      return after
    }
  }

  func isObservation(_ action: Int) -> Bool {
    if case .read = actions[action] { true } else { false }
  }

  func produced(by action: Int) -> Int64? {
    if case .write(let state) = actions[action] { state } else { nil }
  }

  func needed(by action: Int) -> Int64? {
    if case .read(let state) = actions[action] { state } else { nil }
  }

  /// True for transfers. A transfer can act on any balances, so the result of every write with an
  /// unknown outcome may matter to it.
  func observesAny(_ action: Int) -> Bool {
    if case .transfer = actions[action] { true } else { false }
  }

  /// Returns true for a transfer in a history without writes, because balances are sums. If
  /// negative balances are forbidden, no transfer commutes: it can take the funds that another
  /// transfer needs.
  func commutes(_ action: Int) -> Bool {
    guard allowsNegative, !hasWrites, case .transfer = actions[action] else { return false }
    return true
  }
}

/// Checks strings with `write`, `append`, `delete` and `read`, as in Porcupine's key-value model.
/// Each key is a separate string, and an absent key is the empty string.
package enum StringModel {
  package static func check(
    _ history: [HistoryOperation], initial: String, _ bounds: LinearizabilityChecker.Bounds
  ) -> Verdict {
    let deadline = Deadline(bounds.seconds)
    return ModelOutcome.verdict("linearizability of strings", history) { _, positions in
      let used = positions.map { Int($0) }.filter {
        history[$0].kind == .read ? history[$0].outcome == .ok : history[$0].mayHaveHappened
      }
      if let other = used.first(where: { !isSupported(history[$0]) }) {
        return .invalid(
          "the string model supports only reads, writes, appends and deletes of strings: "
            + history[other].citation)
      }
      return StringSearch.decide(history, used, initial: initial, bounds, deadline)
    }
  }

  private static func isSupported(_ operation: HistoryOperation) -> Bool {
    switch operation.kind {
    case .delete: true
    case .read: operation.value == nil || operation.value?.text != nil
    case .write, .append: operation.value?.text != nil
    default: false
    }
  }
}

/// The search model for strings. A state is a prefix of a string that was read. All other strings
/// are one state, `PrefixTree.unread`, because no append can make them readable.
private struct StringSearch: SearchModel {
  private enum Action: Hashable {
    case read(Int64)
    case write(Int64)
    /// An optional append is illegal if no read can see its result. Omitting it is then equivalent.
    case append([UInt8], isOptional: Bool)
  }

  /// A witness is reduced from an arbitrary state only if there are at most this many candidates.
  private static let maximumInitialStates = 4096

  private var actions: [Action] = []
  private var tree = PrefixTree()

  func next(_ action: Int, after state: Int64) -> Int64? {
    switch actions[action] {
    case .read(let value): return value == state ? state : nil
    case .write(let value): return value
    case .append(let bytes, let isOptional):
      let next = tree.node(bytes, after: state)
      return isOptional && next == PrefixTree.unread ? nil : next
    }
  }

  func isObservation(_ action: Int) -> Bool { needed(by: action) != nil }

  func produced(by action: Int) -> Int64? {
    if case .write(let value) = actions[action] { value } else { nil }
  }

  func needed(by action: Int) -> Int64? {
    if case .read(let value) = actions[action] { value } else { nil }
  }

  /// A write of any prefix may matter to a read, because appends can complete it.
  func observesAny(_ action: Int) -> Bool { produced(by: action) == nil }
  func commutes(_ action: Int) -> Bool { false }

  static func decide(
    _ history: [HistoryOperation], _ positions: [Int], initial: String,
    _ bounds: LinearizabilityChecker.Bounds, _ deadline: Deadline
  ) -> ModelOutcome {
    func bytes(_ position: Int) -> [UInt8] {
      history[position].kind == .delete ? [] : Array((history[position].value?.text ?? "").utf8)
    }
    var model = StringSearch()
    let reads = positions.map { history[$0].kind == .read ? model.tree.insert(bytes($0)) : nil }
    var numbers: [Action: Int32] = [:]
    func number(_ action: Action) -> Int32 {
      if let known = numbers[action] { return known }
      numbers[action] = Int32(model.actions.count)
      model.actions.append(action)
      return Int32(model.actions.count - 1)
    }
    let input = zip(positions, reads).map { position, read -> SearchSpace.Input in
      let end = history[position].knownEnd
      let action: Action =
        if let read {
          .read(read)
        } else if history[position].kind == .append {
          .append(bytes(position), isOptional: end == nil)
        } else {
          .write(model.tree.node(bytes(position)))
        }
      return .init(action: number(action), start: history[position].startNanoseconds, end: end)
    }
    let start = [model.tree.node(Array(initial.utf8))]
    return SearchedOutcome.decide(input, model, initial: start, bounds, deadline) { stuckAt in
      let actions = model.actions
      let dropped = actions.map { action -> Int32? in
        switch action {
        case .read: nil
        case .write: number(action)
        case .append(let bytes, _): number(.append(bytes, isOptional: true))
        }
      }
      let found = model.witness(input, initial: start, dropped: dropped, stuckAt: stuckAt, bounds)
      return SearchedOutcome.finding(
        found, of: positions, in: history, stuckAt: stuckAt,
        because: "No linearization of these operations builds the strings that the reads returned.")
    }
  }

  private func witness(
    _ input: [SearchSpace.Input], initial: [Int64], dropped: [Int32?], stuckAt: Int,
    _ bounds: LinearizabilityChecker.Bounds
  ) -> OwnTimeWitness<Self>.Reduced {
    let witness = OwnTimeWitness(
      input: input, model: self, initial: initial, dropped: dropped,
      freeStarts: { initialStates($0) }, bounds: .init(bounds), modelOf: { _ in self })
    let started = input.indices.filter { input[$0].start <= (input[stuckAt].end ?? .max) }
    return witness.reduce(stuckAt: stuckAt)
      ?? .init(positions: started, isIrreducible: false, isFromAnyState: false)
  }

  /// Returns the states from which the appends of `part` might lead to one of its reads, and one
  /// state that stands for all others.
  private func initialStates(_ part: [SearchSpace.Input]) -> [Int64]? {
    var appendedBytes = 0
    for case .append(let bytes, _) in part.map({ actions[Int($0.action)] }) {
      appendedBytes += bytes.count
    }
    var states: Set = [PrefixTree.unread]
    for read in part.compactMap({ needed(by: Int($0.action)) }) {
      states.formUnion(sequence(first: read, next: tree.parent).prefix(appendedBytes + 1))
      if states.count > Self.maximumInitialStates { return nil }
    }
    return states.sorted()
  }
}

/// A trie of byte strings. Node 0 is the empty string.
private struct PrefixTree {
  /// Stands for every string that is not in the tree.
  static let unread: Int64 = -1

  private struct Node {
    var byte: UInt8
    var parent: Int64
    var sibling = PrefixTree.unread
    var child = PrefixTree.unread
  }

  private var nodes = [Node(byte: 0, parent: PrefixTree.unread)]

  func parent(of node: Int64) -> Int64? { node == 0 ? nil : nodes[Int(node)].parent }

  /// Returns the node of the string `start` followed by `bytes`.
  func node(_ bytes: [UInt8], after start: Int64 = 0) -> Int64 {
    var node = start
    for byte in bytes {
      guard node != Self.unread else { break }
      node = child(of: node, byte)
    }
    return node
  }

  mutating func insert(_ bytes: [UInt8]) -> Int64 {
    var node: Int64 = 0
    for byte in bytes {
      var next = child(of: node, byte)
      if next == Self.unread {
        next = Int64(nodes.count)
        nodes.append(Node(byte: byte, parent: node, sibling: nodes[Int(node)].child))
        nodes[Int(node)].child = next
      }
      node = next
    }
    return node
  }

  private func child(of node: Int64, _ byte: UInt8) -> Int64 {
    var child = nodes[Int(node)].child
    while child != Self.unread, nodes[Int(child)].byte != byte { child = nodes[Int(child)].sibling }
    return child
  }
}

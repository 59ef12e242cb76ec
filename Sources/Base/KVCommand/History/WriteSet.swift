internal import KVBase

/// The keys that operations can write. It finds transactions that could change a key twice.
struct WriteSet {
  private var puts: [Bytes] = []
  private var deletes: [KeySelector] = []

  /// Whether a put can run together with another put or a delete of its key.
  static func hasConflict(in operation: RevisionOperation) -> Bool {
    guard case .transaction(_, let then, let otherwise) = operation else { return false }
    return hasConflict(among: then) || hasConflict(among: otherwise)
  }

  private static func hasConflict(among branch: [RevisionOperation]) -> Bool {
    if branch.contains(where: hasConflict(in:)) { return true }
    guard branch.count > 1 else { return false }
    var earlier = WriteSet()
    for operation in branch {
      if case .transaction = operation, HistoryFault.nestedDuplicateAllowed.isPlanted { continue }
      let own = WriteSet(operation)
      let overlaps =
        own.puts.contains { earlier.puts(.key($0)) } || own.deletes.contains(where: earlier.puts)
        || earlier.deletes.contains(where: own.puts)
      if overlaps { return true }
      earlier.deletes += own.deletes
      for key in own.puts { earlier.puts.insert(key, at: earlier.position(of: key)) }
    }
    return false
  }

  private init() {}

  private init(_ operation: RevisionOperation) {
    _ = operation.allSatisfy {
      if case .put(let key, _, _, _) = $0 { puts.append(key) }
      if case .delete(let keys, _) = $0 { deletes.append(keys) }
      return true
    }
    puts.sort()
  }

  private func puts(_ keys: KeySelector) -> Bool {
    let at: Int = position(of: keys.range.from)
    return at < puts.count && keys.contains(puts[at])
  }

  private func position(of key: Bytes) -> Int {
    firstPosition(below: puts.count) { puts[$0] >= key }
  }
}

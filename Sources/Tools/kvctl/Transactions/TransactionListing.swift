internal import KVBase
internal import KVCommand
internal import KVCommandLine

/// The output of `kvctl txn`, as lines of tab-separated fields or as JSON.
struct TransactionListing {
  private let result: TransactionResult
  private let steps: [(operation: TransactionOperation, result: OperationResult)]
  private let context: Context

  init(_ transaction: Transaction, _ result: TransactionResult, _ context: Context) {
    self.result = result
    self.context = context
    let branch = result.succeeded ? transaction.then : transaction.otherwise
    steps = zip(branch, result.results ?? []).map { ($0, $1) }
  }

  var text: [UInt8] {
    var text = Array((result.succeeded ? "SUCCESS\n" : "FAILURE\n").utf8)
    func add(_ name: String, _ fields: [Bytes], _ last: String? = nil) {
      text += name.utf8
      for field in fields { text += [9] + context.shown(field) }
      text += (last.map { "\t\($0)\n" } ?? "\n").utf8
    }
    for (operation, result) in steps {
      let (name, key) = Self.heading(operation)
      switch result {
      case .record(let record?): add(name, [key, record.value])
      case .record(nil): add("absent", [key])
      case .page(let records, let more):
        for scanned in records {
          add(name, [scanned.key] + (Self.isKeysOnly(operation) ? [] : [scanned.record.value]))
        }
        if more { add("more", []) }
      case .mutated, .count, .lease: add(name, [key], Self.number(result)?.value.line ?? "OK")
      }
    }
    return text
  }

  var members: [JSON.Member] {
    [
      .init("succeeded", .bool(result.succeeded)),
      .init("version", .unsigned(result.version.rawValue)),
      .init("results", result.results == nil ? .null : .array(steps.map { json($0, $1) })),
    ]
  }

  private func json(_ operation: TransactionOperation, _ result: OperationResult) -> JSON {
    let (name, key) = Self.heading(operation)
    var members: [JSON.Member] = [.init("op", .text(name))]
    switch result {
    case .record(let record?): members += self.members(key, record, keysOnly: false)
    case .record(nil): members += context.members("key", key) + [.init("value", .null)]
    case .page(let records, let more):
      let keysOnly = Self.isKeysOnly(operation)
      let list = records.map { JSON.object(self.members($0.key, $0.record, keysOnly: keysOnly)) }
      members += [.init("records", .array(list)), .init("more", .bool(more))]
    case .mutated, .count, .lease:
      members += context.members(name == "delete_range" ? "from" : "key", key)
      if let number = Self.number(result) { members.append(number) }
    }
    return .object(members)
  }

  private func members(_ key: Bytes, _ record: Record, keysOnly: Bool) -> [JSON.Member] {
    let shown = ShownRecord(key, record, elapsedMilliseconds: result.elapsedMilliseconds)
    return context.members("key", key) + (keysOnly ? [] : context.members("value", record.value))
      + shown.versionMembers(context)
  }

  /// The operation's name in a transaction file, and its key or the start of its range.
  private static func heading(_ operation: TransactionOperation) -> (name: String, key: Bytes) {
    switch operation {
    case .get(let key): ("get", key)
    case .range(let range, _, _, _): ("range", range.from)
    case .mutate(let key, .put, _): ("put", key)
    case .mutate(let key, .delete, _): ("delete", key)
    case .mutate(let key, .add, _): ("add", key)
    case .mutate(let key, .append, _): ("append", key)
    case .deleteRange(let range): ("delete_range", range.from)
    case .setLifetime(let key, let lifetime): (lifetime == .permanent ? "persist" : "expire", key)
    case .grantLease(let anchor, _, _): ("lease", anchor)
    case .renewLease(let lease), .revokeLease(let lease), .readLease(let lease):
      ("lease", lease.anchor)
    }
  }

  private static func isKeysOnly(_ operation: TransactionOperation) -> Bool {
    if case .range(_, _, _, let keysOnly) = operation { keysOnly } else { false }
  }

  private static func number(_ result: OperationResult) -> JSON.Member? {
    switch result {
    case .count(let count): .init("count", .unsigned(UInt64(count)))
    case .mutated(.deleted(let existed, _)): .init("count", .unsigned(existed ? 1 : 0))
    case .mutated(.added(let sum, _)): .init("value", .integer(sum))
    case .mutated(.appended(let length, _)): .init("length", .unsigned(UInt64(length)))
    case .record, .page, .mutated, .lease: nil
    }
  }
}

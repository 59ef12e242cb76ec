internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVWire

/// Passes the operations of a routed request to the `LoadSampler`. A refused request is left out,
/// because the client repeats it on another node.
enum RequestLoad {
  /// For most gets and mutations, this only counts down.
  @inline(__always) static func count(
    _ request: Request, _ arrival: RequestArrival, into load: inout LoadSampler,
    _ outputs: inout NodeOutputs, earlierReplies: Int
  ) {
    guard arrival.group != nil else { return }
    let hasOneKey =
      switch arrival.operation {
      case .get, .put, .delete, .add, .append: true
      default: false
      }
    if hasOneKey, !load.selects(now: arrival.time) { return }
    if outputs.replies.count > earlierReplies, isRefused(arrival.caller, &outputs) { return }
    sample(request.body, arrival, isSelected: hasOneKey, into: &load)
  }

  @inline(never) private static func isRefused(_ caller: Caller, _ outputs: inout NodeOutputs)
    -> Bool
  {
    guard let last = outputs.replies.last, case .failed = last.reply else { return false }
    return last.caller == caller
  }

  @inline(never) private static func sample(
    _ body: Request.Body, _ arrival: RequestArrival, isSelected: Bool, into load: inout LoadSampler
  ) {
    guard let keyspace = arrival.keyspace, !keyspace.isInternal,
      let partition = arrival.group?.partition
    else { return }
    func add(_ key: Bytes, isWrite: Bool) {
      guard isSelected || load.selects(now: arrival.time) else { return }
      load.add(key, in: keyspace, partition, isWrite: isWrite)
    }
    switch body {
    case .read(let read):
      visit(read, add)
      guard case .scan(let scan) = read else { return }
      for other in scan.otherPartitions where load.selects(now: arrival.time) {
        load.add(Bytes(), in: keyspace, other, isWrite: false)
      }
    case .mutate(let command, _):
      switch command.body {
      case .mutate(_, let key, _): add(key, isWrite: true)
      case .transaction(let transaction): visit(transaction, add)
      case .history(_, let request): visit(request, add)
      default: break
      }
    // The `JobRunner` samples a call, because only it knows which operations have run.
    default: break
    }
  }

  private typealias Visitor = (_ key: Bytes, _ isWrite: Bool) -> Void

  private static func visit(_ read: ReadCommand, _ add: Visitor) {
    switch read {
    case .get(_, let key): add(key, false)
    case .multiGet(_, let keys): for key in keys { add(key, false) }
    case .scan: add(Bytes(), false)
    case .pending(let plain): visit(plain, add)
    case .transaction(let transaction): visit(transaction, add)
    case .history(_, let request, _): visit(request, add)
    }
  }

  /// The branch that runs is not known yet, so the first one that has operations is counted.
  private static func visit(_ transaction: Transaction, _ add: Visitor) {
    for operation in transaction.then.isEmpty ? transaction.otherwise : transaction.then {
      switch operation {
      case .get(let key), .mutate(let key, _, _), .setLifetime(let key, _):
        add(key, !operation.isRead)
      default: add(Bytes(), !operation.isRead)
      }
    }
  }

  private static func visit(_ request: HistoryRequest, _ add: Visitor) {
    switch request {
    case .operation(let operation): visit(operation, add)
    case .versions(let key, _, _): add(key, false)
    // Watches and status calls send these in the background.
    case .head, .size, .changes: break
    default: add(Bytes(), !request.isReadOnly)
    }
  }

  private static func visit(_ operation: RevisionOperation, _ add: Visitor) {
    func key(_ keys: KeySelector) -> Bytes { if case .key(let key) = keys { key } else { Bytes() } }
    switch operation {
    case .range(let query): add(key(query.keys), false)
    case .put(let key, _, _, _): add(key, true)
    case .delete(let keys, _): add(key(keys), true)
    case .transaction(_, let then, let otherwise):
      for nested in then.isEmpty ? otherwise : then { visit(nested, add) }
    }
  }
}

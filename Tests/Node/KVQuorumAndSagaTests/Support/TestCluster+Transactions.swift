import KVBase
import KVCommand
import KVWire
import Testing

extension TestCluster {
  /// Sends a request to the group's leader, as the first node that is up knows it.
  func askLeader(_ request: Request, of group: GroupID = GroupID(1)) throws -> Reply? {
    let at = try #require(leader(of: group, seenBy: isDown.firstIndex(of: false) ?? 0))
    return try roundTrip(at, request, timeout: 300)
  }

  func write(_ operations: TransactionOperation..., in keyspace: KeyspaceID = .default) -> Request {
    mutation(.transaction(Transaction(keyspace: keyspace, then: operations)))
  }

  func read(_ operations: TransactionOperation..., in keyspace: KeyspaceID = .default) -> Request {
    Request(.read(.transaction(Transaction(keyspace: keyspace, then: operations))))
  }
}

extension Reply {
  var commandResult: CommandResult? {
    if case .applied(let result, _) = self { result } else { nil }
  }

  var transactionResult: TransactionResult? {
    if case .transaction(let result)? = commandResult { result } else { nil }
  }

  /// The number of records in the reply to a get, a multi-get or a scan of a cp keyspace.
  var recordCount: Int? {
    switch self {
    case .read(.record(let record), _): record == nil ? 0 : 1
    case .read(.records(let records), _): records.count { $0 != nil }
    case .read(.page(let records, _), _): records.count
    default: nil
    }
  }
}

package import KVBase
internal import KVCommand
internal import KVWire

/// The nodes that can serve a request which has no key to route by.
package enum Destination: Sendable {
  case anyNode
  case node(NodeID)
  /// Whichever node listens at one of the client's endpoints. This works without a cluster map.
  case endpoint(String)
  case leader(GroupID)
  /// The replicas of one partition of the call's keyspace.
  case partition(PartitionID)
}

/// A request that states how it is routed and retried. The rest of the client core does not look
/// at its content.
struct RoutedRequest: Sendable {
  enum Content: Sendable { case admin(AdminCall), redis(RedisCall) }

  private let content: Content
  let destination: Destination
  private let group: GroupID?
  private let after: LogIndex?
  /// The parts of a large result that have arrived.
  private var parts: [ResultPart] = []

  init(_ content: Content, to destination: Destination, group: GroupID?, after: LogIndex? = nil) {
    self.content = content
    self.destination = destination
    self.group = group
    self.after = after
  }

  var name: String {
    if case .admin(let call) = content { call.descriptor.name } else { "Redis call" }
  }
  var isSlow: Bool { if case .admin(let call) = content { call.descriptor.isSlow } else { false } }

  var isPoll: Bool { if case .admin(.tasks) = content { true } else { false } }

  /// Returns an error message if keyspaces of this mode do not support the request.
  func problem(in mode: KeyspaceMode) -> String? {
    switch content {
    case .redis where mode == .ap: "an ap keyspace does not support Redis calls; use a cp keyspace"
    case .admin(.repair) where mode == .cp: RepairCommand.cpKeyspaceMessage
    default: nil
    }
  }

  /// Completes `request` for one attempt. `isRetry` is `true` if an earlier attempt may have had an
  /// effect.
  func fill(_ request: inout Request, keyspace: KeyspaceID, stamp: SessionStamp?, isRetry: Bool) {
    request.group = group
    request.after = after
    switch content {
    case .admin(.repair(var command)):
      command.keyspace = keyspace
      request.body = .admin(.repair(command))
    case .admin(let call): request.body = .admin(call)
    case .redis(var call):
      call.keyspace = keyspace
      call.stamp = stamp ?? .none
      call.isRetry = isRetry
      call.nextPart = parts.last?.position.next
      request.body = .redis(call)
    }
  }

  /// Returns false for a part that neither continues the result nor starts another one.
  mutating func add(_ part: ResultPart) -> Bool {
    if part.position.number == 0 { parts = [] }
    guard
      part.position.number == 0 || part.position == parts.last?.position.next
    else { return false }
    parts.append(part)
    return true
  }

  /// The result, after its last part. Its status is `stored` if some of its rows had expired.
  var joinedResult: RedisResult {
    var writer = ByteWriter(capacity: parts.reduce(0) { $0 + $1.bytes.count })
    for part in parts { writer.append(raw: part.bytes) }
    var reader = ByteReader(writer.take())
    return (try? RedisResult(from: &reader)) ?? RedisResult(.stored)
  }

  /// Whether the reply is the result of a command, which a session may have refused.
  var isCommand: Bool { if case .redis = content { true } else { false } }

  /// Returns the outcome of an administrative call, or `nil` if the reply does not answer it.
  func outcome(of reply: Reply) -> Outcome? {
    guard case .admin(let call) = content, call.isAnswered(by: reply) else { return nil }
    return switch reply {
    case .admin(let reply): Outcome(reply)
    case .applied(let result, let receipt): .applied(result, receipt)
    default: nil
    }
  }
}

extension CommandResult {
  /// Whether the group has answered without recording the result in the client's session. Such a
  /// result says nothing about the other attempts of the call.
  var isUnrecorded: Bool { if case .redis(let result) = self { !result.isRecorded } else { false } }
}

package import KVBase
package import KVCommand
package import KVWire

/// A client request that the core has received. It holds neither keys nor values.
package struct RequestArrival: Sendable {
  package enum Operation: UInt8, Sendable, CaseIterable {
    case get, multiGet, scan, put, delete, add, append
    case transaction, watch
    /// A write and a read of the keyspace that stores sagas.
    case saga, sagaRead
    case endSession, map, status, health
    /// Any other request, such as a membership change or a step of a repair.
    case admin
    /// A request that could not be decoded or translated.
    case unknown
  }

  package var time: Instant
  package var caller: Caller
  /// The driver's ID for a request that has passed its queue, or 0.
  package var ticket: UInt64 = 0
  package var keyspace: KeyspaceID?
  /// The group and the mode are `nil` if the router did not select an engine.
  package var group: GroupID?
  package var mode: KeyspaceMode?
  package var operation = Operation.unknown
  /// Whether the request is a write other than an administrative one.
  package var isWrite = false
  /// The requested level. Routing replaces `nil` with the keyspace's default.
  package var level: Consistency?
  package var traceparent: TraceParent?

  /// Describes a request that could not be decoded.
  package init(from caller: Caller, at time: Instant) {
    self.caller = caller
    self.time = time
  }

  /// Borrows `request`, because the caller of an initializer would otherwise have to copy it.
  package init(_ request: borrowing Request, from caller: Caller, at time: Instant) {
    self.caller = caller
    self.time = time
    level = request.consistency
    traceparent = request.traceparent
    (operation, keyspace, isWrite) = Self.classify(request.body)
  }

  fileprivate typealias Class = (operation: Operation, keyspace: KeyspaceID?, isWrite: Bool)

  @inline(__always) fileprivate static func classify(_ body: Request.Body) -> Class {
    switch body {
    case .mutate(let command, _):
      guard case .mutate(let keyspace, _, let mutation) = command.body else { break }
      switch mutation {
      case .put: return (keyspace == .sagas ? .saga : .put, keyspace, true)
      case .delete: return (.delete, keyspace, true)
      case .add: return (.add, keyspace, true)
      case .append: return (.append, keyspace, true)
      }
    case .read(.get(let keyspace, _)):
      return (keyspace == .sagas ? .sagaRead : .get, keyspace, false)
    default: break
    }
    return classify(other: body)
  }

  /// Not inlined, so that gets and mutations do not pay for its registers and stack space.
  @inline(never) private static func classify(other body: Request.Body) -> Class {
    switch body {
    case .mutate(let command, _):
      switch command.body {
      case .transaction(let transaction): (.transaction, transaction.keyspace, true)
      case .history(let keyspace, _): (.transaction, keyspace, true)
      case .endSession: (.endSession, nil, true)
      default: (.admin, nil, false)
      }
    case .read(let read):
      (read.keyspace == .sagas ? .sagaRead : classify(read), read.keyspace, false)
    case .watch(let watch): (.watch, watch.keyspace, false)
    case .redis(let call): (.transaction, call.keyspace, call.stamp.client != .none)
    case .admin(.tasks(let poll)): (.watch, poll.queue.keyspace, false)
    case .map: (.map, nil, false)
    case .admin(.status): (.status, nil, false)
    case .admin(.health): (.health, nil, false)
    default: (.admin, nil, false)
    }
  }

  private static func classify(_ read: ReadCommand) -> Operation {
    switch read {
    case .get: .get
    case .multiGet: .multiGet
    case .scan: .scan
    case .pending(let plain): classify(plain)
    case .transaction, .history: .transaction
    }
  }
}

extension Request {
  /// The keyspace whose records the request reads or writes, if any.
  package var keyspace: KeyspaceID? { RequestArrival.classify(body).keyspace }
}

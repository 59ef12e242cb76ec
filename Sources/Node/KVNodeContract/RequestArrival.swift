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
    self.init(from: caller, at: time)
    classify(request)
  }

  private mutating func classify(_ request: Request) {
    level = request.consistency
    traceparent = request.traceparent
    switch request.body {
    case .mutate(let command, _): classify(command.body)
    case .read(let command): classify(command)
    case .watch(let watch): (operation, keyspace) = (.watch, watch.keyspace)
    case .map: operation = .map
    case .status: operation = .status
    case .health: operation = .health
    default: operation = .admin
    }
  }

  private mutating func classify(_ body: CommandBody) {
    isWrite = true
    guard case .mutate(let keyspace, _, let mutation) = body else {
      switch body {
      case .transaction(let transaction):
        (operation, self.keyspace) = (.transaction, transaction.keyspace)
      case .endSession: operation = .endSession
      default: (operation, isWrite) = (.admin, false)
      }
      return
    }
    self.keyspace = keyspace
    switch mutation {
    case .put: operation = keyspace == .sagas ? .saga : .put
    case .delete: operation = .delete
    case .add: operation = .add
    case .append: operation = .append
    }
  }

  private mutating func classify(_ read: ReadCommand) {
    switch read {
    case .get(let keyspace, _): (operation, self.keyspace) = (.get, keyspace)
    case .multiGet(let keyspace, _): (operation, self.keyspace) = (.multiGet, keyspace)
    case .scan(let scan): (operation, keyspace) = (.scan, scan.keyspace)
    case .pending(let plain): classify(plain)
    case .transaction(let transaction): (operation, keyspace) = (.transaction, transaction.keyspace)
    }
    if keyspace == .sagas { operation = .sagaRead }
  }
}

internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVSaga
internal import KVWire

/// A client's request that has not been decoded or started.
struct WaitingRequest {
  /// The requests of one kind compete for the same resources.
  enum Kind: UInt8 {
    case write, get, otherRead, redis, watch
    /// Lease renewals, probes, operators' commands, and requests about sagas that have started.
    case essential
  }

  let caller: Caller
  var payload: Bytes
  /// When the request reached the socket buffer, and when the node read it from there.
  let arrival: Instant
  let readAt: Instant
  private(set) var timeout: TimeAmount = TimeAmount(nanoseconds: .max)
  private(set) var kind: Kind = .essential
  /// The label under which a refusal is counted.
  private(set) var operation: RequestArrival.Operation = .admin
  /// The position in the order of arrival.
  var number: UInt64 = 0
  /// Whether its lane was overloaded already when it arrived.
  var addsToOverload: Bool = false

  var cost: Int { payload.count + AdmissionLimits.requestCost }

  /// A malformed request counts as essential, so that the core reports the actual problem.
  init(_ payload: Bytes, from caller: Caller, arrival: Instant, now: Instant) {
    self.caller = caller
    self.payload = payload
    self.arrival = arrival
    readAt = now
    guard let head = try? Request.head(of: payload), head.body.count >= 4 else { return }
    if let deadline = head.deadline { timeout = deadline }
    (kind, operation) = Self.classify(head.method, head.body)
  }

  private typealias Class = (Kind, RequestArrival.Operation)

  private static func classify(_ method: Method?, _ body: Bytes) -> Class {
    switch method {
    case .get where KeyspaceID(body.load(UInt32.self, at: 0)) == .sagas: (.essential, .sagaRead)
    case .get: (.get, .get)
    case .multiGet: (.otherRead, .multiGet)
    case .scan: (.otherRead, .scan)
    // The probes of an etcd port read the head or the size, which have no fields but the keyspace.
    case .readHistory where body.count == 5: (.essential, .transaction)
    case .readTransaction, .readHistory: (.otherRead, .transaction)
    case .redis: (.redis, .transaction)
    case .watch: (.watch, .watch)
    case .mutate: classify(command: body)
    default: (.essential, .admin)
    }
  }

  private static func classify(command encoded: Bytes) -> Class {
    if let (kind, keyspace) = Command.keyMutation(inEncoded: encoded), keyspace != .sagas {
      return switch kind {
      case .put: (.write, .put)
      case .delete: (.write, .delete)
      case .add: (.write, .add)
      case .append: (.write, .append)
      }
    }
    // A refusal must stay cheap, and no essential command is large.
    guard encoded.count <= 8 * AdmissionLimits.smallBytes else { return (.write, .transaction) }
    switch (try? Command(decoding: encoded))?.body {
    case .mutate(_, _, .put(let put)):
      if case .command? = try? SagaRequest(decoding: put.value) { return (.essential, .saga) }
      return (.write, .saga)
    case .history(_, .renew), .history(_, .revoke): return (.essential, .transaction)
    case .history: return (.write, .transaction)
    case .transaction(let transaction):
      return (transaction.onlyMaintainsLeases ? .essential : .write, .transaction)
    default: return (.essential, .admin)
    }
  }
}

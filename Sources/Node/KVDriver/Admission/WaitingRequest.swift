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

    var usesWindow: Bool { self != .essential && self != .watch }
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
  /// Whether its lane or its connection was overloaded already when it arrived.
  var addsToOverload: Bool = false
  /// The lane's estimate when the request started.
  var expectedReplyBytes: Int = 0

  /// The memory that the request takes while it waits.
  var cost: Int { payload.count + AdmissionLimits.requestCost }
  /// The share that the request takes of an iteration's budget and of its lane's window.
  var work: Int { cost + expectedReplyBytes }

  /// Whether a request is small, and is not a read that can cover many records.
  @inline(__always) static func isCheap(_ payload: borrowing Bytes) -> Bool {
    guard (2...AdmissionLimits.smallBytes).contains(payload.count) else { return false }
    return switch Method(rawValue: payload.load(UInt16.self, at: 0)) {
    case .multiGet, .scan, .readTransaction, .readHistory: false
    default: true
    }
  }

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
    case .readHistory where isProbe(body): (.essential, .transaction)
    case .readTransaction, .readHistory: (.otherRead, .transaction)
    case .redis: (.redis, .transaction)
    case .watch, .tasks: (.watch, .watch)
    case .mutate: classify(command: body)
    default: (.essential, .admin)
    }
  }

  /// The probes of an etcd port read the head or the size of a history.
  private static func isProbe(_ body: Bytes) -> Bool {
    // The request follows the keyspace. One byte is enough for these two, and cheap to decode.
    var reader = ByteReader(body[4..<min(5, body.count)])
    let request: HistoryRequest? = try? HistoryRequest(from: &reader)
    return request == .head || request == .size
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
    guard let body = (try? Command(decoding: encoded))?.body else { return (.essential, .admin) }
    switch body {
    case .mutate(_, _, .put(let put)):
      return (SagaRequest.isStart(put.value) ? .write : .essential, .saga)
    case .history, .transaction:
      return (body.onlyMaintainsLeases ? .essential : .write, .transaction)
    default: return (.essential, .admin)
    }
  }
}

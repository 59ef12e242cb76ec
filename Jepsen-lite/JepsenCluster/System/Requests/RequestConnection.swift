internal import KVBase
internal import KVClient
internal import KVLoop
internal import KVTLS

/// An incremental parser for one response.
protocol ResponseParser: SendableMetatype {
  associatedtype Response: Sendable
  init()
  mutating func feed(_ piece: Bytes) -> ParserProgress<Response>
}

enum ParserProgress<Response> {
  case more
  case broken
  case complete(Response)
}

/// A persistent connection to a local server, with one request in flight at a time. A request that
/// gets no response closes the connection, so a late response never reaches another request.
///
/// Everything except `init`, `send` and `close` must run on the event loop thread.
final class RequestConnection<Parser: ResponseParser>: ConnectionHandler, @unchecked Sendable {
  enum Result: Sendable {
    case response(Parser.Response)
    /// The request never left this process.
    case notSent(String)
    /// The request may have been sent, so its outcome is unknown.
    case noResponse(String)
  }

  private struct Pending {
    var continuation: CheckedContinuation<Result, Never>
    var timer: LoopTimer
    /// Whether the request was handed to an open connection.
    var isSent: Bool
  }

  private let loop: EventLoop
  let port: UInt16
  private let tls: TLSContext?
  private var connection: Connection?
  private var parser = Parser()
  private var pending: Pending?

  init(loop: EventLoop, port: UInt16, tls: TLSContext? = nil) {
    self.loop = loop
    self.port = port
    self.tls = tls
  }

  /// - Parameter connects: Whether to open a connection if there is none. Pass `false` for a
  ///   request that depends on the state of the current connection.
  func send(_ request: String, connects: Bool = true, within timeout: Duration) async -> Result {
    guard timeout > .zero else { return .notSent("timed out before the request was sent") }
    let bytes = Bytes(request)
    return await withCheckedContinuation { continuation in
      let posted = loop.post { self.begin(bytes, connects, TimeAmount(timeout), continuation) }
      if !posted { continuation.resume(returning: .notSent("the event loop rejected the request")) }
    }
  }

  func close() {
    _ = loop.post { self.end(.noResponse("the connection was closed")) }
  }

  // MARK: Event loop thread

  private func begin(
    _ bytes: Bytes, _ connects: Bool, _ timeout: TimeAmount,
    _ continuation: CheckedContinuation<Result, Never>
  ) {
    guard pending == nil else {
      continuation.resume(returning: .notSent("another request is in progress"))
      return
    }
    guard connects || connection != nil else {
      continuation.resume(returning: .notSent("the connection was closed"))
      return
    }
    let timer = LoopTimer(loop: loop) { [unowned self] in end(.noResponse("request timed out")) }
    timer.start(after: timeout)
    parser = Parser()
    let open =
      connection
      ?? Connection.connect(
        loop: loop, to: HostPort(host: "127.0.0.1", port: port), tls: tls, handler: self)
    connection = open
    pending = Pending(continuation: continuation, timer: timer, isSent: open.isOpen)
    open.write(bytes)
  }

  /// Closes the connection and completes the pending request, if any, with `result`. For an unsent
  /// request, `.noResponse` becomes `.notSent`.
  private func end(_ result: Result) {
    let open = connection
    connection = nil
    open?.close()
    complete(result)
  }

  private func complete(_ result: Result) {
    guard let ended = pending else { return }
    pending = nil
    ended.timer.close()
    if case .noResponse(let why) = result, !ended.isSent {
      ended.continuation.resume(returning: .notSent(why))
    } else {
      ended.continuation.resume(returning: result)
    }
  }

  // MARK: ConnectionHandler

  func connectionDidOpen(_ connection: Connection) {
    if connection === self.connection { pending?.isSent = true }
  }

  func connection(_ connection: Connection, didRead bytes: Bytes) {
    guard connection === self.connection else { return }
    switch parser.feed(bytes) {
    case .more: break
    case .broken: end(.noResponse("the response is malformed"))
    case .complete(let response): complete(.response(response))
    }
  }

  func connection(_ connection: Connection, didClose reason: CloseReason) {
    guard connection === self.connection else { return }
    self.connection = nil
    complete(.noResponse("\(reason)"))
  }
}

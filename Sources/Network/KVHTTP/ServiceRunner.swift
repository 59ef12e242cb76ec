internal import KVBase
internal import KVLoop

/// Runs the handlers of an `HTTPService` on the server's event loop, and limits their number and
/// memory. All state is confined to that loop's thread.
final class ServiceRunner: @unchecked Sendable {
  /// A request that the service has accepted.
  struct Call: Sendable {
    let runner: ServiceRunner
    let handler: HTTPAdmission.Handler
    let bodyLimit: Int
    let isEssential: Bool
    let waits: Bool
    let withoutWait: HTTPAdmission.Handler?

    func refusal(ofBodyBytes count: Int) -> HTTPResponse? {
      guard count > bodyLimit else { return runner.overload(for: self, bodyBytes: count) }
      return runner.service.refusal(
        status: 413, message: "request body too large: the limit is \(bodyLimit) bytes")
    }
  }

  let service: any HTTPService
  /// The size of all bodies that the sessions hold.
  var bufferedBytes = 0
  private let executor: LoopTaskExecutor
  private let limits: HTTPLimits
  /// The number of running handlers.
  private(set) var handlers = 0
  /// The number of those handlers that wait for other clients.
  private var waiters = 0
  private var essentialHandlers: Int = 0
  /// The open connections that have a stream, which may have ended.
  var streams: [ObjectIdentifier: HTTPSession] = [:]
  /// The number of open connections without a stream, including those that are closing.
  var sessions = 0

  init(_ service: any HTTPService, loop: EventLoop, limits: HTTPLimits) {
    self.service = service
    executor = LoopTaskExecutor(loop: loop)
    self.limits = limits
  }

  func plan(for request: HTTPRequest) -> Router.Plan {
    guard let declaredBytes = Self.declaredBytes(of: request) else {
      let message =
        "ambiguous body length: send either one Content-Length or 'Transfer-Encoding: chunked'"
      return .reject(service.refusal(status: 400, message: message))
    }
    let response: HTTPResponse
    switch service.admit(request, on: executor.loop) {
    case .respond(let immediate): response = immediate
    case .accept(let bodyLimit, let isEssential, let waits, let withoutWait, let handler):
      let call = Call(
        runner: self, handler: handler, bodyLimit: bodyLimit, isEssential: isEssential,
        waits: waits, withoutWait: withoutWait)
      guard let refusal = call.refusal(ofBodyBytes: declaredBytes) else { return .service(call) }
      response = refusal
    }
    return request.hasBody ? .reject(response) : .respond(response)
  }

  /// Returns `nil` if a proxy and the library could disagree on where the request ends (RFC 9112,
  /// section 6.3).
  private static func declaredBytes(of request: HTTPRequest) -> Int? {
    switch (request.header("content-length"), request.header("transfer-encoding")) {
    case (nil, nil): 0
    case (let length?, nil): UInt64(length).map { Int(clamping: $0) }
    case (nil, let coding?): coding.lowercased() == "chunked" ? 0 : nil
    case (_?, _?): nil
    }
  }

  /// Essential handlers can use half of the spare connections, and then need no descriptors.
  private var spareHandlers: Int { limits.connections / 2 }
  private var fundedHandlers: Int { handlers - min(essentialHandlers, spareHandlers) }

  /// Maximum number of connections without a stream. Each has its descriptors.
  var connectionLimit: Int {
    let reserved: Int = limits.serviceRequests - min(streams.count, limits.streams)
    return limits.connections + max(fundedHandlers, reserved)
  }

  /// Borrows exactly the descriptors that these numbers need beyond the reserved ones.
  private func borrow(handlers: Int, sessions: Int, streams: Int) -> Bool {
    let counted = min(streams, limits.streams)
    let connections = max(sessions, handlers + limits.connections) + counted
    let excess = max(0, connections - limits.connections(hasService: true))
    return limits.borrow(3 * excess + streams - counted)
  }

  /// Returns whether there is room for a connection beyond `connectionLimit`.
  func borrowForConnection() -> Bool {
    let extra: Int = limits.extraRequests + limits.essentialRequests
    return sessions < limits.connections(hasService: true) + extra
      && borrow(handlers: fundedHandlers, sessions: sessions + 1, streams: streams.count)
  }

  var idleTimeout: TimeAmount {
    let isCrowded: Bool = sessions > limits.connections(hasService: true)
    return isCrowded ? min(limits.idleTimeout, HTTPLimits.crowdedIdleTimeout) : limits.idleTimeout
  }

  func returnUnusedDescriptors() {
    _ = borrow(handlers: fundedHandlers, sessions: sessions, streams: streams.count)
  }

  /// Returns the response to a further request, if there is no room for one.
  func overload(for call: Call, bodyBytes: Int) -> HTTPResponse? {
    guard !call.waits || call.withoutWait != nil || waiters < limits.serviceRequests else {
      return busy("too many requests are waiting (\(limits.serviceRequests))")
    }
    let reserve: Int = call.isEssential ? limits.essentialRequests : 0
    guard handlers < limits.serviceRequests + limits.extraRequests + reserve,
      call.isEssential && essentialHandlers < spareHandlers
        || borrow(handlers: fundedHandlers + 1, sessions: sessions, streams: streams.count)
    else { return busy("too many requests are in progress (\(handlers))") }
    if call.isEssential, bodyBytes <= HTTPLimits.smallBodyBytes { return nil }
    return bufferedBytes < limits.bufferedBytes ? nil : outOfMemory()
  }

  /// Returns a refusal if there is no room for `response`, and its request changed nothing.
  func replacement(for response: HTTPResponse, method: String) -> HTTPResponse? {
    if response.stream != nil {
      // The stream takes the place of its handler and its session.
      let hasRoom =
        streams.count < limits.streams + limits.extraStreams
        && borrow(handlers: fundedHandlers - 1, sessions: sessions - 1, streams: streams.count + 1)
      return hasRoom ? nil : busy("too many streams are open (\(streams.count))")
    }
    guard response.body.count > HTTPLimits.smallBodyBytes else { return nil }
    return bufferedBytes >= limits.bufferedBytes && method == "GET" ? outOfMemory() : nil
  }

  private func outOfMemory() -> HTTPResponse {
    busy("the bodies of requests and responses exceed \(limits.bufferedBytes) bytes")
  }

  private func busy(_ reason: String) -> HTTPResponse {
    service.refusal(status: 503, message: "overloaded: \(reason); retry later")
  }

  /// Runs a handler of `call` in a new task, which counts until `done` has its response.
  func start(_ call: Call, body: [UInt8], done: @escaping @Sendable (HTTPResponse) -> Void)
    -> Task<Void, Never>
  {
    let substitute = waiters < limits.serviceRequests ? nil : call.withoutWait
    let waiting = call.waits && substitute == nil ? 1 : 0
    let essential: Int = call.isEssential ? 1 : 0
    handlers += 1
    essentialHandlers += essential
    waiters += waiting
    return Task.detached(executorPreference: executor) {
      done(await (substitute ?? call.handler)(body))
      self.handlers -= 1
      self.essentialHandlers -= essential
      self.waiters -= waiting
      self.returnUnusedDescriptors()
    }
  }

  /// Runs a stream in a task of its own, so that the memory of its request is released.
  func stream(_ body: @escaping @Sendable () async -> Void) -> Task<Void, Never> {
    Task.detached(executorPreference: executor) { await body() }
  }
}

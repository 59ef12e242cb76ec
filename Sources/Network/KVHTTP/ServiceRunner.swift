internal import KVLoop

/// Runs the handlers of an `HTTPService` on the server's event loop, and limits their number and
/// memory. All state is confined to that loop's thread.
final class ServiceRunner: @unchecked Sendable {
  /// A request that the service has accepted.
  struct Call: Sendable {
    let runner: ServiceRunner
    let handler: @Sendable ([UInt8]) async -> HTTPResponse
    let bodyLimit: Int
    let waits: Bool

    func refusal(ofBodyBytes count: Int) -> HTTPResponse? {
      guard count > bodyLimit else { return runner.overload(for: self) }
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
  /// The open connections that have a stream, which may have ended.
  var streams: [ObjectIdentifier: HTTPSession] = [:]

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
    case .accept(let bodyLimit, let waits, let handler):
      let call = Call(runner: self, handler: handler, bodyLimit: bodyLimit, waits: waits)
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

  /// Returns the response to a further request, if there is no room for one.
  func overload(for call: Call) -> HTTPResponse? {
    guard handlers < limits.serviceRequests else {
      return busy("too many requests are in progress (\(limits.serviceRequests))")
    }
    guard !call.waits || waiters < limits.waitingRequests else {
      return busy("too many requests are waiting (\(limits.waitingRequests))")
    }
    return bufferedBytes < limits.bufferedBytes ? nil : outOfMemory()
  }

  /// Returns a refusal if there is no room for `response`, and its request changed nothing.
  func replacement(for response: HTTPResponse, method: String) -> HTTPResponse? {
    if response.stream != nil {
      guard streams.count >= limits.streams else { return nil }
      return busy("too many streams are open (\(limits.streams))")
    }
    return bufferedBytes >= limits.bufferedBytes && method == "GET" ? outOfMemory() : nil
  }

  private func outOfMemory() -> HTTPResponse {
    busy("the bodies of requests and responses exceed \(limits.bufferedBytes) bytes")
  }

  private func busy(_ reason: String) -> HTTPResponse {
    service.refusal(status: 503, message: "overloaded: \(reason); retry later")
  }

  /// Runs `body` in a new task, which counts as a handler until it returns.
  func start(_ call: Call, _ body: @escaping @Sendable () async -> Void) -> Task<Void, Never> {
    let waiting = call.waits ? 1 : 0
    handlers += 1
    waiters += waiting
    return Task.detached(executorPreference: executor) {
      await body()
      self.handlers -= 1
      self.waiters -= waiting
    }
  }

  /// Runs a stream in a task of its own, so that the memory of its request is released.
  func stream(_ body: @escaping @Sendable () async -> Void) -> Task<Void, Never> {
    Task.detached(executorPreference: executor) { await body() }
  }
}

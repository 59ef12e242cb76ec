import Foundation
import KVBase
import KVLoop
import TestSupport
import Testing

@testable import KVHTTP

private final class Service: HTTPService {
  struct Counts { var started = 0, ended = 0, parts = 0 }
  static let bodyLimit = 300_000

  let counts = Locked(Counts())

  func serves(_ path: String) -> Bool { path.hasPrefix("/s/") }

  func refusal(status: UInt32, message: String) -> HTTPResponse {
    HTTPResponse(status: status, text: "refused: \(message).")
  }

  func admit(_ request: HTTPRequest, on loop: EventLoop) -> HTTPAdmission {
    if request.path == "/s/denied" { return .respond(HTTPResponse(status: 401, text: "denied.")) }
    return .accept(
      bodyLimit: Self.bodyLimit, isEssential: request.query == "essential",
      waits: request.query == "wait"
    ) { [self] body in
      await Task.yield()
      #expect(loop.isCurrent)
      switch request.path {
      case "/s/echo": return HTTPResponse(type: "text/plain", body: body + Array(".\n".utf8))
      case "/s/held":
        await hold()
        return HTTPResponse(text: "released.")
      case "/s/two", "/s/open", "/s/flood", "/s/hoard":
        return HTTPResponse(type: "text/event-stream") { await self.stream(request.path, $0) }
      case "/s/overtaken":
        return HTTPResponse(type: "text/event-stream") {
          await self.drain($0, after: Int(request.query) ?? 0, on: loop)
        }
      default:
        let words = [request.method, request.path, request.query, request.header("x-a") ?? "none"]
        return HTTPResponse(text: words.joined(separator: "|") + ".")
      }
    }
  }

  private func hold() async {
    counts.withLock { $0.started += 1 }
    while !Task.isCancelled { try? await Task.sleep(for: .seconds(60)) }
    counts.withLock { $0.ended += 1 }
  }

  /// The congestion ends after the given number of jobs, while `drain` is about to suspend.
  private func drain(_ output: ResponseStream, after jobs: Int, on loop: EventLoop) async {
    @Sendable func endCongestion(after jobs: Int) {
      _ = loop.post {
        guard jobs == 0 else { return endCongestion(after: jobs - 1) }
        output.finish()
        output.connectionDrained()
      }
    }
    while !output.isCongested { output.send([UInt8](repeating: 46, count: 1 << 20)) }
    endCongestion(after: jobs)
    await output.drain()
    counts.withLock { $0.ended += 1 }
  }

  private func stream(_ path: String, _ output: ResponseStream) async {
    for part in ["one", "", "0123456789"] { output.send(Array(part.utf8)) }
    if path == "/s/hoard" { output.hold(bytes: 1 << 30) }
    if path == "/s/open" || path == "/s/hoard" { await hold() }
    guard path == "/s/flood" else { return }
    while output.send([UInt8](repeating: 46, count: 1 << 20)) {
      counts.withLock { $0.parts += 1 }
      await output.drain()
    }
    counts.withLock { $0.ended += 1 }
  }
}

private func put(_ path: String, _ body: String, _ headers: String = "") -> String {
  "PUT \(path) HTTP/1.1\r\nContent-Length: \(body.utf8.count)\r\n\(headers)\r\n\(body)"
}

private let chunked = "PUT /s/echo HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"

@Suite(.ownProcess) final class HTTPServiceTests {
  private let service = Service()
  private var server: HTTPServer?

  deinit { server?.stop() }

  private func start(_ change: (inout HTTPLimits) -> Void = { _ in }) throws {
    var limits = HTTPLimits()
    change(&limits)
    server = try HTTPServer(
      on: HostPort(host: "127.0.0.1", port: 0),
      routes: ["/s/probe": { _ in HTTPResponse(text: "probe.") }], service: service, limits: limits)
  }

  private func connect(sending text: String = "") async throws -> RawClient {
    let client = try RawClient(port: try #require(server).address.port)
    try await send(text, on: client)
    return client
  }

  private func send(_ text: String, on client: RawClient) async throws {
    var rest = text.utf8[...]
    try await eventually {
      rest = rest.dropFirst(client.write(String(decoding: rest, as: UTF8.self)))
      return rest.isEmpty
    }
  }

  private func exchange(_ text: String) async throws -> String {
    try await connect(sending: text).read(until: ".\n")
  }

  private func wait(until isTrue: (Service.Counts) -> Bool) async throws {
    try await eventually { isTrue(service.counts.withLock { $0 }) }
  }

  @Test func theServiceGetsTheHeadAsItWasSent() async throws {
    try start()
    let response = try await exchange(
      "DELETE /s/a%2Fb%00é?x=1+2&y=%3F? HTTP/1.1\r\nX-A: 1 \r\nx-a: 2\r\n\r\n")
    #expect(response.hasSuffix("DELETE|/s/a%2Fb%00%C3%A9|x=1+2&y=%3F?|1, 2.\n"))
    #expect(try await exchange(get("/s/probe")).hasSuffix("probe.\n"))
    #expect(try await exchange(get("/other", closing)).hasPrefix("HTTP/1.1 404 "))
  }

  @Test func aConnectionCarriesBodiesOfEveryFraming() async throws {
    try start()
    let large = String(repeating: "0123456789", count: Service.bodyLimit / 10)
    let client = try await connect()
    for (request, body) in [
      (put("/s/echo", large), large), (get("/s/denied"), "denied"), (put("/s/echo", ""), ""),
      (chunked + "2\r\nab\r\n1\r\nc\r\n0\r\n\r\n", "abc"),
    ] {
      try await send(request, on: client)
      let isEchoed = try await client.read(until: ".\n").hasSuffix("\r\n\r\n\(body).\n")
      #expect(isEchoed, "\(request.prefix(60))")
    }
    client.write("PUT /s/echo HTTP/1.1\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n")
    #expect(try await client.read(until: "\r\n\r\n").hasPrefix("HTTP/1.1 100 "))
    client.write("z")
    #expect(try await client.read(until: ".\n").hasSuffix("z.\n"))
  }

  @Test func aPipelineOfBodiesKeepsItsOrder() async throws {
    try start()
    let bodies = (0..<200).map { "<\($0)" + String(repeating: "x", count: $0 % 7 * 900) }
    let pipeline = bodies.map { put("/s/echo", $0) }.joined() + get("/s/probe", closing)
    let lines = try await connect(sending: pipeline).read().utf8.split(separator: 10)
    let echoed = lines.filter { $0.first == 60 }.map { String(decoding: $0, as: UTF8.self) }
    let isInOrder = echoed == bodies.map { $0 + "." }
    #expect(isInOrder, "\(echoed.count) responses")
  }

  @Test func aResponseDoesNotWaitForTheNextHandler() async throws {
    try start()
    #expect(try await exchange(get("/s/echo") + get("/s/held")).hasPrefix("HTTP/1.1 200 "))
  }

  @Test(arguments: [
    ("/s/denied", "Content-Length: 9", 401), ("/s/echo", "Content-Length: 300001", 413),
    ("/s/echo", "Content-Length: 1\r\nContent-Length: 2", 400),
    ("/s/echo", "Content-Length: 1\r\nTransfer-Encoding: chunked", 400),
    ("/s/echo", "Transfer-Encoding: gzip", 400),
  ])
  func aRefusalDoesNotWaitForTheBody(path: String, headers: String, status: Int) async throws {
    try start()
    let client = try await connect(sending: "PUT \(path) HTTP/1.1\r\n\(headers)\r\n\r\n")
    #expect(try await client.read().hasPrefix("HTTP/1.1 \(status) "))
  }

  @Test func aChunkedBodyIsRefusedAtItsLimit() async throws {
    try start()
    let body = String(repeating: "x", count: Service.bodyLimit + 1)
    let response = try await connect(sending: chunked + "fffff\r\n" + body).read()
    #expect(response.hasPrefix("HTTP/1.1 413 ") && response.contains("refused: request body"))
  }

  @Test func unfinishedBodiesCountUntilTheirConnectionCloses() async throws {
    try start { $0.bufferedBytes = 10 }
    let slow = try await connect(sending: String(put("/s/echo", "0123456789a").dropLast()))
    while try await !exchange(get("/s/echo")).hasPrefix("HTTP/1.1 503 ") {}
    #expect(try await exchange(get("/s/probe")).hasSuffix("probe.\n"))
    slow.disconnect()
    while try await !exchange(get("/s/echo")).hasPrefix("HTTP/1.1 200 ") {}
  }

  @Test func aStreamIsChunkedIfTheClientSupportsIt() async throws {
    try start()
    for (request, body) in [
      (get("/s/echo") + get("/s/two"), "3\r\none\r\na\r\n0123456789\r\n0\r\n\r\n"),
      ("GET /s/two HTTP/1.0\r\n\r\n", "one0123456789"), ("HEAD /s/two HTTP/1.1\r\n\r\n", ""),
    ] {
      let response = try await connect(sending: request).read()
      #expect(response.hasPrefix("HTTP/1.1 200 ") && response.hasSuffix("\r\n\r\n" + body))
    }
  }

  @Test func aStreamWaitsForAClientThatDoesNotReadAndThenEnds() async throws {
    try start { $0.requestTimeout = .milliseconds(300) }
    let client = try await connect(sending: get("/s/flood"))
    try await wait { $0.ended == 1 }
    #expect(service.counts.withLock { $0.parts } < 32)
    client.disconnect()
  }

  @Test func endlessWaitsExemptAHandlerButNoIncompleteRequest() async throws {
    try start {
      $0.requestTimeout = .seconds(1)
      $0.allowsEndlessWaits = true
    }
    let held = try await connect(sending: get("/s/held"))
    try await wait { $0.started == 1 }
    #expect(try await connect(sending: "GET /s/").read().isEmpty)
    #expect(!held.poll())
    held.disconnect()
    try await wait { $0.ended == 1 }
  }

  @Test func theMemoryOfAStreamCountsAgainstTheBudget() async throws {
    try start()
    let client = try await connect(sending: get("/s/hoard"))
    try await wait { $0.ended == 1 }
    client.disconnect()
  }

  @Test(arguments: 0..<5)
  func aStreamNoticesAnEventJustBeforeItSuspends(jobs: Int) async throws {
    try start { $0.requestTimeout = .seconds(600) }
    let client = try await connect(sending: get("/s/overtaken?\(jobs)"))
    try await wait { $0.ended == 1 }
    client.disconnect()
  }

  @Test func waitingRequestsLeaveRoomForOthers() async throws {
    try start {
      $0.serviceRequests = 3
      $0.borrow = { $0 <= 3 }
    }
    var waiters: [RawClient] = []
    for _ in 0..<3 { waiters.append(try await connect(sending: get("/s/held?wait"))) }
    try await wait { $0.started == 3 }
    #expect(try await exchange(get("/s/echo?wait")).contains("too many requests are waiting"))
    #expect(try await exchange(get("/s/echo")).hasPrefix("HTTP/1.1 200 "))
    for waiter in waiters { waiter.disconnect() }
    try await wait { $0.ended == 3 }
    #expect(try await exchange(get("/s/echo?wait")).hasPrefix("HTTP/1.1 200 "))
  }

  enum Shortage: CaseIterable { case handlers, descriptors, memory }

  @Test(arguments: Shortage.allCases)
  func anEssentialRequestPassesAFullService(shortage: Shortage) async throws {
    try start {
      $0.serviceRequests = 1
      if shortage == .handlers { $0.extraRequests = 0 }
      if shortage != .descriptors { $0.borrow = { _ in true } }
      if shortage == .memory { $0.bufferedBytes = 10 }
    }
    let held = try await connect(sending: get("/s/held"))
    try await wait { $0.started == 1 }
    let slow = try await connect(sending: String(put("/s/echo", "0123456789a").dropLast()))
    while try await !exchange(get("/s/echo")).hasPrefix("HTTP/1.1 503 ") {}
    #expect(try await exchange(get("/s/echo?essential")).hasPrefix("HTTP/1.1 200 "))
    for client in [held, slow] { client.disconnect() }
  }

  @Test func busyConnectionsBorrowDescriptorsUpToTheLimitOfHandlers() async throws {
    let loan = Locked(0)
    try start {
      $0.connections = 1
      $0.serviceRequests = 1
      $0.extraRequests = 1
      $0.essentialRequests = 1
      $0.busyTime = .seconds(100)
      $0.borrow = { total in
        loan.withLock { $0 = total }
        return true
      }
    }
    var clients: [RawClient] = []
    for _ in 0..<5 { clients.append(try await connect()) }
    #expect(try await clients[0].read().isEmpty)
    #expect(loan.withLock { $0 } >= 3 && clients.dropFirst().allSatisfy { !$0.poll() })
    for client in clients { client.disconnect() }
    try await eventually { loan.withLock { $0 } == 0 }
  }

  @Test func closingConnectionsBorrowDescriptorsToo() async throws {
    let loan = Locked(0)
    try start {
      $0.connections = 1
      $0.serviceRequests = 1
      $0.busyTime = .seconds(100)
      $0.borrow = { total in
        loan.withLock { $0 = total }
        return true
      }
    }
    var clients: [RawClient] = []
    for _ in 0..<6 {
      clients.append(try await connect(sending: get("/s/probe", closing)))
      #expect(try await clients.last!.read().hasSuffix("probe.\n"))
    }
    #expect(loan.withLock { $0 } == 3 * 4)
    for client in clients { client.disconnect() }
    try await eventually { loan.withLock { $0 } == 0 }
  }

  @Test func extraStreamsBorrowDescriptorsAndReturnThem() async throws {
    let loan = Locked(0)
    try start {
      $0.streams = 1
      $0.borrow = { total in
        if total <= 1 { loan.withLock { $0 = total } }
        return total <= 1
      }
    }
    var streams: [RawClient] = []
    for count in 1...2 {
      streams.append(try await connect(sending: get("/s/open")))
      try await wait { $0.started == count }
      #expect(loan.withLock { $0 } == count - 1)
    }
    #expect(try await exchange(get("/s/open")).contains("too many streams"))
    for stream in streams { stream.disconnect() }
    try await eventually { loan.withLock { $0 } == 0 }
  }

  @Test func requestsAndStreamsNeitherLockOutProbesNorAreReplaced() async throws {
    try start {
      $0.connections = 1
      $0.serviceRequests = 2
      $0.streams = 1
    }
    let stream = try await connect(sending: get("/s/open"))
    try await wait { $0.started == 1 }
    #expect(try await exchange(get("/s/open")).contains("too many streams"))
    let held = try await connect(sending: get("/s/held"))
    try await wait { $0.started == 2 }
    let idle = try await connect()
    #expect(try await exchange(get("/s/echo")).contains("too many requests"))
    #expect(try await exchange(get("/s/probe")).hasSuffix("probe.\n"))
    #expect(try await idle.read().isEmpty)
    #expect(!stream.poll() && !held.poll())
    for client in [stream, held] { client.disconnect() }
    try await wait { $0.ended == 2 }
    #expect(try await exchange(get("/s/echo")).hasPrefix("HTTP/1.1 200 "))
  }
}

import Foundation
import KVBase
import KVLoop
import TestSupport
import Testing

@testable import KVHTTP

/// A server whose routes count their calls.
private final class Fixture {
  struct Counts { var started = 0, cancelled = 0, large = 0, isReleased = false }
  static let largeBytes = 1 << 20

  let counts = Locked(Counts())
  private var server: HTTPServer?
  let port: UInt16

  init(_ change: (inout HTTPLimits) -> Void = { _ in }) throws {
    var limits = HTTPLimits()
    change(&limits)
    let counts = counts
    let routes: [String: HTTPHandler] = [
      "/a": { _ in HTTPResponse(text: "<a>") },
      "/b": { _ in HTTPResponse(text: "<b>") },
      "/large": { _ in
        counts.withLock { $0.large += 1 }
        return HTTPResponse(type: "text/plain", body: .init(repeating: 46, count: Self.largeBytes))
      },
      // Like a call to a stalled actor, this handler does not return when it is cancelled.
      "/held": { _ in
        counts.withLock { $0.started += 1 }
        let wait = Task { try? await eventually { counts.withLock { $0.isReleased } } }
        await withTaskCancellationHandler {
          _ = await wait.value
        } onCancel: {
          counts.withLock { $0.cancelled += 1 }
        }
        return HTTPResponse(text: "<held>")
      },
    ]
    let server = try HTTPServer(
      on: .init(host: "127.0.0.1", port: 0), routes: routes, limits: limits)
    self.server = server
    port = server.address.port
  }

  deinit {
    stop()
    release()
  }

  func stop() { server.take()?.stop() }
  func release() { counts.withLock { $0.isReleased = true } }

  func connect(sending text: String = "") throws -> RawClient {
    let client = try RawClient(port: port)
    #expect(client.write(text) == text.utf8.count)
    return client
  }

  func exchange(_ text: String) async throws -> String { try await connect(sending: text).read() }

  func wait(until isTrue: (Counts) -> Bool) async throws {
    try await eventually { isTrue(counts.withLock { $0 }) }
  }

  func expectService() async throws {
    #expect(try await exchange(get("/a", closing)).hasSuffix("<a>\n"))
  }
}

@Suite(.ownProcess) struct HTTPServerTests {
  @Test(arguments: [
    (get("/a?x=1", closing), 200), (get("/a", "Content-Length: 0\r\n" + closing), 200),
    ("GET /a HTTP/1.0\r\n\r\n", 200), (get("/c", closing), 404), (get("/a%00", closing), 404),
    ("POST /a HTTP/1.1\r\nContent-Length: 9\r\n\r\n", 405), ("OPTIONS /a HTTP/1.1\r\n\r\n", 405),
    (get("/a", "Content-Length: 9\r\n"), 413), (get("/a", "Transfer-Encoding: chunked\r\n"), 413),
  ])
  func responsesHaveTheirStatusAndTheSecurityHeaders(request: String, status: Int) async throws {
    let fixture = try Fixture()
    let response = try await fixture.exchange(request)
    #expect(response.hasPrefix("HTTP/1.1 \(status) "))
    #expect(response.contains("\r\nX-Content-Type-Options: nosniff\r\n"))
    #expect(response.contains("\r\nCache-Control: no-store\r\n"))
    #expect(response.contains("Allow: GET, HEAD") == (status == 405))
    #expect(!response.contains("Access-Control"))
    fixture.stop()
  }

  @Test func anInvalidRequestEndsOnlyItsConnection() async throws {
    let fixture = try Fixture()
    let long = String(repeating: "x", count: HTTPLimits.headerBytes)
    let samples = [
      (get("/a", "X: \(long)\r\n"), 431), (get("/\(long)"), 414), (get("/a", "x\r\n"), 400),
      (get("/a", "Content-Length: x\r\n"), 400), ("GET /a HTTP/2.0\r\n\r\n", 505),
    ]
    for (request, status) in samples {
      let response = try await fixture.exchange(request)
      #expect(response.hasPrefix("HTTP/1.1 \(status) "))
    }
    #expect(try await fixture.exchange("nonsense\r\n").isEmpty)
    try await fixture.expectService()
  }

  @Test func aConnectionServesSeveralRequests() async throws {
    let fixture = try Fixture()
    let client = try fixture.connect(sending: "HEAD /a HTTP/1.1\r\n\r\n")
    #expect(try await client.read(until: "\r\n\r\n").contains("Content-Length: 4\r\n"))
    client.write(get("/b", "X: \(String(repeating: "x", count: HTTPLimits.headerBytes / 2))\r\n"))
    let response = try await client.read(until: "<b>\n")
    #expect(response.hasPrefix("HTTP/1.1 200 ") && response.hasSuffix("<b>\n"))
    fixture.stop()
  }

  @Test func aPipelineLongerThanTheHeaderLimitKeepsItsOrder() async throws {
    let fixture = try Fixture()
    let pairs = 600
    let pipeline = String(repeating: get("/a") + get("/b"), count: pairs)
    let client = try fixture.connect(sending: get("/held") + pipeline + get("/a", closing))
    try await fixture.wait { $0.started == 1 }
    fixture.release()
    let bodies = try await client.read().utf8.split(separator: 10).filter { $0.first == 60 }
    let expected = "<held>" + String(repeating: "<a><b>", count: pairs) + "<a>"
    #expect(bodies.joined().elementsEqual(expected.utf8), "\(bodies.count) responses")
    fixture.stop()
  }

  @Test func aNewConnectionReplacesTheLeastRecentlyUsedOne() async throws {
    let fixture = try Fixture { $0.connections = 2 }
    let first = try fixture.connect()
    let second = try fixture.connect()
    for client in [second, first] {
      client.write(get("/a"))
      _ = try await client.read(until: "<a>\n")
    }
    try await fixture.expectService()
    #expect(try await second.read().isEmpty)
    first.write(get("/b", closing))
    #expect(try await first.read().hasSuffix("<b>\n"))
    fixture.stop()
  }

  @Test func anIdleConnectionIsClosed() async throws {
    let fixture = try Fixture { $0.idleTimeout = .milliseconds(200) }
    #expect(try await fixture.exchange("").isEmpty)
    _ = try await fixture.exchange(get("/a"))
    fixture.stop()
  }

  @Test func aTrickleOfBytesDoesNotExtendTheRequestTimeout() async throws {
    let fixture = try Fixture { $0.requestTimeout = .milliseconds(200) }
    let client = try fixture.connect(sending: "GET /a HTTP/1.1\r\nX: ")
    try await eventually { client.write("x") == 0 || client.poll() }
    #expect(client.received.isEmpty)
    fixture.stop()
  }

  @Test func aSlowHandlerIsCancelledAtTheRequestTimeout() async throws {
    let fixture = try Fixture { $0.requestTimeout = .milliseconds(200) }
    #expect(try await fixture.exchange(get("/held")).isEmpty)
    try await fixture.wait { $0.cancelled == 1 }
  }

  @Test func aClientThatDoesNotReadStopsItsRequests() async throws {
    let fixture = try Fixture()
    let count = 32
    let client = try fixture.connect(
      sending: String(repeating: get("/large"), count: count) + get("/a", closing))
    try await fixture.wait { $0.large > 1 }
    // Each of these exchanges would leave time for a large response.
    for _ in 0..<2 * count { try await fixture.expectService() }
    #expect(fixture.counts.withLock { $0.large } < count / 2)
    try await eventually { client.poll() }
    #expect(client.received.count > count * Fixture.largeBytes)
    #expect(client.received.suffix(4).elementsEqual("<a>\n".utf8))
    fixture.stop()
  }

  @Test func aDisconnectCancelsTheHandlerWhichCountsUntilItReturns() async throws {
    let fixture = try Fixture {
      $0.handlersPerRoute = 1
      $0.requestTimeout = .seconds(3600)
    }
    let client = try fixture.connect(sending: get("/held") + get("/held"))
    try await fixture.wait { $0.started == 1 }
    client.disconnect()
    try await fixture.wait { $0.cancelled == 1 }
    #expect(try await fixture.exchange(get("/held", closing)).hasPrefix("HTTP/1.1 503 "))
    try await fixture.expectService()
    fixture.release()
    while try await !fixture.exchange(get("/held", closing)).hasSuffix("<held>\n") {}
    #expect(fixture.counts.withLock { $0.started } == 2)
  }

  @Test func stoppingClosesConnectionsInEveryState() async throws {
    let fixture = try Fixture()
    let texts = ["", "GET /a HT", String(repeating: get("/large"), count: 32), get("/held")]
    let clients = try texts.map(fixture.connect)
    try await fixture.wait { $0.started == 1 && $0.large > 1 }
    fixture.stop()
    for client in clients { try await eventually { client.poll() } }
    try await fixture.wait { $0.cancelled == 1 }
  }

  @Test func aBusyPortIsAnError() throws {
    let fixture = try Fixture()
    let error = #expect(throws: LoopError.self) {
      try HTTPServer(on: HostPort(host: "127.0.0.1", port: fixture.port), routes: [:])
    }
    #expect(error?.kind == .addressInUse)
    fixture.stop()
  }
}

import Foundation
import KVBase
import KVCurl
import TestSupport
import Testing

/// An HTTP server on loopback that accepts one connection. It answers requests without a body.
private final class Server: Sendable {
  let requests = Locked<[String]>([])
  private let listener: LoopbackSocket

  var url: String { "http://127.0.0.1:\(listener.port)/" }

  init() throws {
    listener = try LoopbackSocket(backlog: 1)
    Thread.detachNewThread { [self] in
      let connection = accept(listener.descriptor, nil, nil)
      listener.close()
      defer { close(connection) }
      let response = "HTTP/1.1 503 X\r\nRetry-After: 7\r\nETag: e\r\nContent-Length: 2\r\n\r\nno"
      var request = ""
      var byte: UInt8 = 0
      while unsafe read(connection, &byte, 1) == 1 {
        request.unicodeScalars.append(Unicode.Scalar(byte))
        guard request.hasSuffix("\r\n\r\n") else { continue }
        requests.withLock { [request] in $0.append(request) }
        request = ""
        _ = unsafe send(connection, response, response.utf8.count, Int32(MSG_NOSIGNAL))
      }
    }
  }
}

@Suite(.ownProcess) struct CurlSessionTests {
  private let limit = TimeAmount.seconds(60)

  @Test func requestsShareTheConnectionButNoOptions() throws {
    let server = try Server()
    let session = CurlSession()
    try session.send(
      to: server.url, headers: ["A: b"], body: Bytes(),
      [.method("PUT"), .userAgent("first"), .timeout(limit)]
    ) { _ in true }
    var body: [UInt8] = []
    try session.send(to: server.url, headers: [], body: nil, [.timeout(limit)]) { part in
      body += part
      return true
    }
    #expect(session.status == 503 && session.retryAfterSeconds == 7)
    #expect(session.header("ETag") == "e" && session.header("Other") == "")
    #expect(body == Array("no".utf8))
    let requests = server.requests.withLock { $0 }
    try #require(requests.count == 2)
    for part in ["PUT / ", "A: b", "Content-Length: 0", "User-Agent: first"] {
      #expect(requests[0].contains(part) && !requests[1].contains(part), "\(part)")
    }
    #expect(requests[1].hasPrefix("GET / "))
  }

  @Test func aReceiverCanEndTheTransfer() throws {
    let server = try Server()
    let session = CurlSession()
    let error = #expect(throws: CurlError.self) {
      try session.send(to: server.url, headers: [], body: nil, [.timeout(limit)]) { _ in false }
    }
    #expect(error?.isFromReceiver == true && session.status == 503)
  }

  @Test func aRawConnectionWaitsForBytesUntilItsTimeout() throws {
    let server = try Server()
    let session = CurlSession()
    var buffer = [UInt8](repeating: 0, count: 4)
    try session.connect(to: server.url, [.connectTimeout(limit)])
    let error = #expect(throws: CurlError.self) {
      try session.read(into: &buffer, timeout: .milliseconds(1))
    }
    #expect(error?.summary == "Timeout was reached")
    try session.write(Array("\r\n\r\n".utf8), timeout: limit)
    #expect(try session.read(into: &buffer, timeout: limit) == 4)
    #expect(buffer == Array("HTTP".utf8))
  }
}

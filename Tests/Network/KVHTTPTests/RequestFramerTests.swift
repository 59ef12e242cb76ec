import KVBase
import Testing

@testable import KVHTTP

@Suite struct RequestFramerTests {
  /// Returns the length of the first request, reading `step` bytes at a time.
  private func length(of text: String, step: Int) throws -> Int {
    let bytes = Bytes(text)
    var framer = RequestFramer()
    var at = 0
    while case let count = try framer.scan(bytes[at..<min(at + step, bytes.count)]), count > 0 {
      at += count
    }
    return at
  }

  @Test(arguments: [
    "GET / HTTP/1.1\r\n\r\n", "\r\n\nGET / HTTP/1.0\nA:\n\n",
    "PUT / HTTP/1.1\r\nCONTENT-length: 12\r\nX-Content-Length: 9\r\n\r\n\r\n\r\n\0 a : b ",
    "PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\nA;x=1\r\n\r\n0\r\n\r\n123\r\n0\r\n\r\n",
    "PUT / HTTP/1.1\r\nTransfer-Encoding:chunked\r\n\r\n1\r\nx\r\n0\r\nA: b\r\n\r\n",
  ])
  func aRequestEndsBeforeTheNext(request: String) throws {
    for step in [1, 2, 3, 7, 4096] {
      #expect(try length(of: request + "GET / HTTP/1.1\r\n", step: step) == request.utf8.count)
    }
  }

  @Test(arguments: [
    "A : b", "A\t: b", " A: b", "A: b\r\n c", "A:\r\n\tc", ": b", "A", "A: b\rB: c", "A: b\0c",
    "Transfer-Encoding: chunked ", "A\u{A0}: b", "\"A\": b",
    "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n", "Transfer-Encoding: chunked\r\n\r\n1\r\na0",
  ])
  func aMalformedHeaderIsRefused(header: String) {
    for step in [1, 4096] {
      #expect(throws: RequestFramer.Malformed.self) {
        try length(of: "PUT / HTTP/1.1\r\n\(header)\r\n\r\n", step: step)
      }
    }
  }
}

import TestSupport
import Testing

/// Polls instead of blocking, because the handlers need the threads that the tests run on.
func eventually(
  _ location: SourceLocation = #_sourceLocation, _ isTrue: () -> Bool
) async throws {
  let polling = Polling(for: .seconds(60), every: .milliseconds(2))
  let isInTime = try await polling.suspend { isTrue() }
  try #require(isInTime, "timed out", sourceLocation: location)
}

/// A TCP client that sends exactly the given bytes.
final class RawClient {
  private let socket: LoopbackSocket
  private(set) var received: [UInt8] = []

  init(port: UInt16) throws { socket = try LoopbackSocket(connectingTo: port) }

  func disconnect() { socket.close() }

  /// Returns the number of bytes that the socket accepted without blocking.
  @discardableResult func write(_ text: String) -> Int {
    socket.sendWithoutBlocking(ArraySlice(text.utf8)) ?? 0
  }

  /// Reads the available bytes and returns whether the server has closed the connection.
  func poll() -> Bool { socket.receiveWithoutBlocking(into: &received) }

  /// Returns and consumes the received text once it ends with `suffix` or the connection is closed.
  func read(until suffix: String? = nil) async throws -> String {
    try await eventually {
      poll() || suffix.map { received.suffix($0.utf8.count).elementsEqual($0.utf8) } ?? false
    }
    defer { received = [] }
    return String(decoding: received, as: UTF8.self)
  }
}

func get(_ path: String, _ headers: String = "") -> String {
  "GET \(path) HTTP/1.1\r\nHost: test\r\n\(headers)\r\n"
}

let closing = "Connection: close\r\n"

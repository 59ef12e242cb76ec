import Foundation
import Testing

/// Polls instead of blocking, because the handlers need the threads that the tests run on.
func eventually(
  _ location: SourceLocation = #_sourceLocation, _ isTrue: () -> Bool
) async throws {
  let end = ContinuousClock.now + .seconds(60)
  while !isTrue() {
    try #require(ContinuousClock.now < end, "timed out", sourceLocation: location)
    try await Task.sleep(for: .milliseconds(2))
  }
}

/// A TCP client that sends exactly the given bytes.
final class RawClient {
  private var descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
  private(set) var received: [UInt8] = []
  private var hasEnded = false

  init(port: UInt16) throws {
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = port.bigEndian
    address.sin_addr.s_addr = unsafe inet_addr("127.0.0.1")
    let status = unsafe withUnsafePointer(to: address) {
      let general = unsafe UnsafeRawPointer($0).assumingMemoryBound(to: sockaddr.self)
      return unsafe connect(descriptor, general, socklen_t(MemoryLayout<sockaddr_in>.size))
    }
    try #require(status == 0)
  }

  deinit { disconnect() }

  func disconnect() {
    if descriptor >= 0 { close(descriptor) }
    descriptor = -1
  }

  /// Returns the number of bytes that the socket accepted without blocking.
  @discardableResult func write(_ text: String) -> Int {
    max(0, unsafe send(descriptor, text, text.utf8.count, Int32(MSG_NOSIGNAL | MSG_DONTWAIT)))
  }

  /// Reads the available bytes and returns whether the server has closed the connection.
  func poll() -> Bool {
    var buffer = [UInt8](repeating: 0, count: 1 << 18)
    while !hasEnded {
      let count = unsafe recv(descriptor, &buffer, 1 << 18, Int32(MSG_DONTWAIT))
      if count < 0, errno == EAGAIN { break }
      if count <= 0 { hasEnded = true } else { received += buffer[..<count] }
    }
    return hasEnded
  }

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

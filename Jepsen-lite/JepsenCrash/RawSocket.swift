internal import Glibc
internal import JepsenCluster

/// A raw TCP connection to a loopback port, for sending data that the client library would not
/// send.
struct RawSocket: ~Copyable {
  let descriptor: Int32

  /// Connects to the port. Returns `nil` on failure.
  init?(port: UInt16) {
    let made = socket(AF_INET, Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
    guard made >= 0 else { return nil }
    let status = unsafe LoopbackAddress.with(port: port) { unsafe connect(made, $0, $1) }
    guard status == 0 else {
      Glibc.close(made)
      return nil
    }
    descriptor = made
  }

  /// Takes ownership of a descriptor returned by `release`.
  init(adopting descriptor: Int32) { self.descriptor = descriptor }

  deinit { Glibc.close(descriptor) }

  /// Transfers ownership of the descriptor to the caller, who must close it.
  consuming func release() -> Int32 {
    let bare = descriptor
    discard self
    return bare
  }

  static func connects(to port: UInt16) -> Bool { RawSocket(port: port) != nil }

  /// Returns the number of bytes sent, which is less than `bytes.count` if the peer closed the
  /// connection.
  @discardableResult
  func send(_ bytes: [UInt8]) -> Int {
    var sent = 0
    while sent < bytes.count {
      let count = unsafe bytes[sent...].withUnsafeBytes {
        unsafe Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
      }
      guard count > 0 else { break }
      sent += count
    }
    return sent
  }

  /// Closes the sending side. Data can still be received.
  func endSending() { shutdown(descriptor, Int32(SHUT_WR)) }

  enum Ending: Sendable { case closed, stillOpen }

  /// Returns the next bytes received, `nil` on timeout, or an empty array if the peer has closed
  /// the connection.
  func receive(within milliseconds: Int32) -> [UInt8]? {
    var request = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
    guard unsafe poll(&request, 1, milliseconds) > 0 else { return nil }
    var piece = [UInt8](repeating: 0, count: 64 << 10)
    let count = unsafe recv(descriptor, &piece, piece.count, 0)
    return Array(piece[..<max(0, count)])
  }

  /// Reads until the peer closes the connection or the timeout expires.
  func readToEnd(within milliseconds: Int) -> (bytes: [UInt8], ending: Ending) {
    var bytes: [UInt8] = []
    let deadline = ContinuousClock.now + .milliseconds(milliseconds)
    while true {
      let left = (deadline - .now) / .milliseconds(1)
      guard left > 0 else { return (bytes, .stillOpen) }
      guard let piece = receive(within: Int32(left.rounded(.up))) else { continue }
      guard !piece.isEmpty else { return (bytes, .closed) }
      bytes += piece
    }
  }
}

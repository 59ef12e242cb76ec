internal import Glibc
internal import KVBase

/// The server's end of the non-blocking socket pair that carries one connection's plaintext to and
/// from the library. Releasing it closes the socket.
final class PlaintextSocket {
  private let descriptor: Int32

  init(_ descriptor: Int32) { self.descriptor = descriptor }

  deinit { close(descriptor) }

  /// Makes the library's end report a hang-up.
  func shutDown() { shutdown(descriptor, Int32(SHUT_RDWR)) }

  /// Returns the number of bytes written, which is 0 if the socket is full or closed.
  func write(_ bytes: Bytes) -> Int {
    let count = unsafe bytes.withUnsafeBytes {
      unsafe send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
    }
    return max(0, count)
  }

  /// Returns the available bytes, which may be none, or `nil` if the library has closed its end.
  func read() -> Bytes? {
    var isOpen = true
    let limit = HTTPLimits.outputStepBytes
    let bytes = unsafe [UInt8](unsafeUninitializedCapacity: limit) { buffer, initialized in
      let count = unsafe recv(descriptor, buffer.baseAddress, limit, 0)
      isOpen = count > 0 || count < 0 && errno == EAGAIN
      initialized = max(0, count)
    }
    return isOpen ? Bytes(bytes) : nil
  }
}

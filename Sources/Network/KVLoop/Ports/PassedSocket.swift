internal import CLibUV
internal import Glibc

/// Accepts a connection for another event loop. A libuv handle cannot change its loop, so the other
/// loop gets a duplicate of the descriptor.
@safe
final class PassedSocket: LoopHandle, @unchecked Sendable {
  /// Returns `nil` if the peer has gone away, or no descriptor is free.
  static func accept(from listener: Listener) -> Int32? {
    let socket = PassedSocket(loop: listener.loop)
    defer { socket.releaseRaw() }
    var descriptor: uv_os_fd_t = -1
    guard
      unsafe socket.adopt(uv_tcp_t.self, start: { unsafe uv_tcp_init(listener.loop.raw, $0) }) == 0,
      unsafe uv_accept(listener.rawAs(uv_stream_t.self), socket.rawAs(uv_stream_t.self)) == 0,
      unsafe uv_fileno(socket.rawAs(uv_handle_t.self), &descriptor) == 0
    else { return nil }
    let copy = fcntl(descriptor, F_DUPFD_CLOEXEC, 3)
    return copy < 0 ? nil : copy
  }
}

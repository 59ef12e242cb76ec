import Glibc
import KVText

/// Reports the node's state to a service manager such as systemd, with the datagrams that
/// sd_notify(3) describes.
struct ServiceNotifier {
  /// Maximum time to wait for room in the manager's queue. The message is then dropped.
  private static let timeoutSeconds = 5

  /// The value of `NOTIFY_SOCKET`: a path, or an abstract name after "@".
  let socketName: String?
  let log: (String) -> Void

  func starting(_ status: String) { send("", status) }
  func ready(_ status: String) { send("READY=1\n", status) }
  func stopping() { send("STOPPING=1\n", "shutting down") }

  private func send(_ state: String, _ status: String) {
    guard let socketName, !socketName.isEmpty else { return }
    let code = Self.send(Array("\(state)STATUS=\(status.escaped)\n".utf8), to: socketName)
    guard code != 0 else { return }
    let reason = unsafe String(cString: strerror(code))
    log("warning: can't notify the service manager at NOTIFY_SOCKET=\(socketName): \(reason)")
  }

  /// Returns 0 or the error number.
  private static func send(_ message: [UInt8], to socketName: String) -> Int32 {
    var name = Array(socketName.utf8)
    var address = sockaddr_un()
    guard name.count <= MemoryLayout.size(ofValue: address.sun_path) else { return ENAMETOOLONG }
    guard socketName.hasPrefix("/") || socketName.hasPrefix("@") else { return EAFNOSUPPORT }
    if socketName.hasPrefix("@") { name[0] = 0 }
    address.sun_family = sa_family_t(AF_UNIX)
    unsafe withUnsafeMutableBytes(of: &address.sun_path) { unsafe $0.copyBytes(from: name) }
    // Every byte within the length is part of an abstract name, so the length must be exact.
    let length = socklen_t(MemoryLayout<sa_family_t>.size + name.count)
    let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    guard descriptor >= 0 else { return errno }
    defer { close(descriptor) }
    var timeout = timeval(tv_sec: timeoutSeconds, tv_usec: 0)
    unsafe setsockopt(
      descriptor, SOL_SOCKET, SO_SNDTIMEO, &timeout, socklen_t(MemoryLayout<timeval>.size))
    return unsafe withUnsafePointer(to: address) {
      let target = unsafe UnsafeRawPointer($0).assumingMemoryBound(to: sockaddr.self)
      let sent = unsafe sendto(
        descriptor, message, message.count, Int32(MSG_NOSIGNAL), target, length)
      return sent < 0 ? errno : 0
    }
  }
}

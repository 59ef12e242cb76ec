internal import CEpoll
internal import Glibc

/// System calls for loopback sockets. File descriptors are plain integers; each has exactly one
/// owner, which closes it.
enum Descriptor {
  enum Transfer {
    case moved(Int)
    case ended
    case wait
    case failed
  }

  /// The local and remote address of a connection, as the kernel's connection tables list them.
  struct Addresses: Hashable, Sendable {
    /// IP addresses are in network byte order.
    var localAddress: UInt32
    var localPort: UInt16
    var remoteAddress: UInt32
    var remotePort: UInt16
  }

  private static let loopback: UInt32 = 0x7f00_0001
  /// Source address of the proxy's connections to nodes (127.0.0.2). With a separate address, their
  /// ephemeral ports cannot take a port that a node listens on. It also prevents a TCP self-connect
  /// when the target port has no listener.
  private static let ownLoopback: UInt32 = 0x7f00_0002

  /// `IP_BIND_ADDRESS_NO_PORT`: defers choosing the source port until `connect`.
  private static let bindAddressNoPort: Int32 = 24

  private static func tcp() -> Int32 {
    let kind = SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue
    return socket(AF_INET, Int32(kind), 0)
  }

  private static func with<Result>(
    _ address: UInt32, _ port: UInt16, _ body: (UnsafePointer<sockaddr>, socklen_t) -> Result
  ) -> Result {
    var made = sockaddr_in()
    made.sin_family = sa_family_t(AF_INET)
    made.sin_port = port.bigEndian
    made.sin_addr.s_addr = address.bigEndian
    let size = socklen_t(MemoryLayout<sockaddr_in>.size)
    return unsafe withUnsafePointer(to: &made) {
      unsafe $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { unsafe body($0, size) }
    }
  }

  private static func set(_ descriptor: Int32, _ level: Int32, _ option: Int32) {
    var on: Int32 = 1
    _ = unsafe setsockopt(
      descriptor, level, option, &on, socklen_t(MemoryLayout<Int32>.size))
  }

  /// Opens a TCP listener on a free port.
  static func listen(on wanted: UInt16? = nil) throws(NetworkError) -> (
    descriptor: Int32, port: UInt16
  ) {
    let made = tcp()
    guard made >= 0 else { throw NetworkError("can't create a socket", error: errno) }
    // A chosen port may still have closed connections of an earlier run.
    if wanted != nil { set(made, SOL_SOCKET, SO_REUSEADDR) }
    let bound = unsafe with(loopback, wanted ?? 0) { unsafe bind(made, $0, $1) }
    guard bound == 0, Glibc.listen(made, Int32(NetworkLimits.listenBacklog)) == 0,
      let port = addresses(of: made)?.localPort
    else {
      let error = errno
      Glibc.close(made)
      throw NetworkError(
        "can't listen on 127.0.0.1" + (wanted.map { ":\($0)" } ?? ""), error: error)
    }
    return (made, port)
  }

  /// Opens a TCP listener and a UDP socket with the same port number.
  static func listenWithDatagrams(on wanted: UInt16? = nil) throws(NetworkError) -> (
    listener: Int32, datagrams: Int32, port: UInt16
  ) {
    for _ in 0..<NetworkLimits.portAttempts {
      let (listener, port) = try listen(on: wanted)
      if let datagrams = bindDatagrams(to: port) { return (listener, datagrams, port) }
      Glibc.close(listener)
      if let wanted { throw NetworkError("UDP port \(wanted) on 127.0.0.1 is in use") }
    }
    throw NetworkError("no port on 127.0.0.1 is free for both TCP and UDP")
  }

  /// Opens a UDP socket bound to `port`. Returns `nil` on failure, such as when the port is in use.
  static func bindDatagrams(to port: UInt16) -> Int32? {
    let kind = SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue
    let made = socket(AF_INET, Int32(kind), 0)
    guard made >= 0 else { return nil }
    if unsafe with(loopback, port, { unsafe bind(made, $0, $1) }) == 0 { return made }
    Glibc.close(made)
    return nil
  }

  static func send(_ descriptor: Int32, datagram: [UInt8], to port: UInt16) -> Bool {
    unsafe with(loopback, port) { unsafe sendto(descriptor, datagram, datagram.count, 0, $0, $1) }
      == datagram.count
  }

  /// Accepts the next connection. On failure, returns descriptor -1 and the `errno` value.
  static func accept(_ listener: Int32) -> (descriptor: Int32, error: Int32) {
    let flags = Int32(SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
    let accepted = accept4(listener, nil, nil, flags)
    guard accepted >= 0 else { return (-1, errno) }
    set(accepted, Int32(IPPROTO_TCP), TCP_NODELAY)
    return (accepted, 0)
  }

  /// Starts a non-blocking connect. The socket becomes writable once the attempt has succeeded or
  /// failed. Returns -1 if it failed immediately.
  static func connect(to port: UInt16) -> Int32 {
    let made = tcp()
    guard made >= 0 else { return -1 }
    set(made, Int32(IPPROTO_IP), bindAddressNoPort)
    set(made, Int32(IPPROTO_TCP), TCP_NODELAY)
    _ = unsafe with(ownLoopback, 0) { unsafe bind(made, $0, $1) }
    let status = unsafe with(loopback, port) { unsafe Glibc.connect(made, $0, $1) }
    guard status == 0 || errno == EINPROGRESS else {
      Glibc.close(made)
      return -1
    }
    return made
  }

  /// Returns the socket's pending error (`SO_ERROR`), or 0 if it has none.
  static func error(of descriptor: Int32) -> Int32 {
    var error: Int32 = 0
    var size = socklen_t(MemoryLayout<Int32>.size)
    let status = unsafe getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &error, &size)
    return status == 0 ? error : errno
  }

  static func receive(_ descriptor: Int32, into room: UnsafeMutableRawBufferPointer) -> Transfer {
    transfer(unsafe recv(descriptor, room.baseAddress, room.count, 0))
  }

  static func send(_ descriptor: Int32, _ bytes: UnsafeRawBufferPointer) -> Transfer {
    transfer(unsafe Glibc.send(descriptor, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL)))
  }

  private static func transfer(_ count: Int) -> Transfer {
    if count > 0 { return .moved(count) }
    if count == 0 { return .ended }
    return errno == EAGAIN || errno == EINTR ? .wait : .failed
  }

  static func endSending(_ descriptor: Int32) { _ = shutdown(descriptor, Int32(SHUT_WR)) }

  /// Opens `/dev/null`, only to reserve a file descriptor.
  static func spare() -> Int32 { unsafe open("/dev/null", O_RDONLY | O_CLOEXEC) }

  static func close(_ descriptor: Int32) { Glibc.close(descriptor) }

  /// Closes the socket so that the peer sees a connection reset.
  static func reset(_ descriptor: Int32) {
    var remaining = linger(l_onoff: 1, l_linger: 0)
    _ = unsafe setsockopt(
      descriptor, SOL_SOCKET, SO_LINGER, &remaining, socklen_t(MemoryLayout<linger>.size))
    Glibc.close(descriptor)
  }

  /// Returns the socket's addresses. For a listener, the remote address and port are zero.
  static func addresses(of descriptor: Int32) -> Addresses? {
    var local = sockaddr_in()
    var remote = sockaddr_in()
    var size = socklen_t(MemoryLayout<sockaddr_in>.size)
    let status = unsafe withUnsafeMutablePointer(to: &local) {
      unsafe $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        unsafe getsockname(descriptor, $0, &size)
      }
    }
    guard status == 0 else { return nil }
    size = socklen_t(MemoryLayout<sockaddr_in>.size)
    _ = unsafe withUnsafeMutablePointer(to: &remote) {
      unsafe $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        unsafe getpeername(descriptor, $0, &size)
      }
    }
    return Addresses(
      localAddress: local.sin_addr.s_addr, localPort: UInt16(bigEndian: local.sin_port),
      remoteAddress: remote.sin_addr.s_addr, remotePort: UInt16(bigEndian: remote.sin_port))
  }
}

/// Returns the monotonic clock, in nanoseconds.
func monotonicNanoseconds() -> UInt64 {
  var time = timespec()
  _ = unsafe clock_gettime(CLOCK_MONOTONIC, &time)
  return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
}

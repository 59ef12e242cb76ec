internal import CLibUV
internal import Glibc

/// A numeric IP address and port, in the form that the socket calls take.
struct SocketAddress: Equatable, CustomStringConvertible {
  private var storage = sockaddr_storage()

  /// Returns `nil` if `host` is not a numeric address.
  init?(numeric host: String, port: UInt16) {
    let parsed = unsafe withUnsafeMutablePointer(to: &storage) { pointer in
      let raw = UnsafeMutableRawPointer(pointer)
      let four = unsafe raw.assumingMemoryBound(to: sockaddr_in.self)
      if unsafe uv_ip4_addr(host, Int32(port), four) == 0 { return true }
      let six = unsafe raw.assumingMemoryBound(to: sockaddr_in6.self)
      return unsafe uv_ip6_addr(host, Int32(port), six) == 0
    }
    guard parsed else { return nil }
  }

  /// Copies an address returned by a system call. Returns `nil` if it is not an IP address.
  init?(copying address: UnsafePointer<sockaddr>) {
    let size: Int
    switch unsafe Int32(address.pointee.sa_family) {
    case AF_INET: size = MemoryLayout<sockaddr_in>.size
    case AF_INET6: size = MemoryLayout<sockaddr_in6>.size
    default: return nil
    }
    unsafe withUnsafeMutableBytes(of: &storage) {
      unsafe $0.copyMemory(from: UnsafeRawBufferPointer(start: address, count: size))
    }
  }

  /// Gets the address from `ask`, which is a call such as `getpeername`. An IPv4 address gets its
  /// usual form even if the socket listens on `[::]`.
  init?(asking ask: (UnsafeMutablePointer<sockaddr>, UnsafeMutablePointer<Int32>) -> Int32) {
    var size = Int32(MemoryLayout<sockaddr_storage>.size)
    let status = unsafe withUnsafeMutablePointer(to: &storage) { pointer in
      let raw = UnsafeMutableRawPointer(pointer)
      return unsafe ask(raw.assumingMemoryBound(to: sockaddr.self), &size)
    }
    guard status == 0 else { return nil }
    let prefix: String = "::ffff:"
    guard isIPv6, host.hasPrefix(prefix) else { return }
    if let unmapped = Self(numeric: String(host.dropFirst(prefix.count)), port: port) {
      self = unmapped
    }
  }

  /// Returns the first `LoopLimits.addressesPerName` addresses of a `getaddrinfo` result.
  static func list(_ found: UnsafeMutablePointer<addrinfo>?) -> [SocketAddress] {
    var addresses: [SocketAddress] = []
    var next = unsafe found
    while let info = unsafe next, addresses.count < LoopLimits.addressesPerName {
      if let raw = unsafe info.pointee.ai_addr, let address = unsafe SocketAddress(copying: raw) {
        addresses.append(address)
      }
      unsafe next = info.pointee.ai_next
    }
    return addresses
  }

  static func == (a: Self, b: Self) -> Bool { a.description == b.description }

  func withSockaddr<R>(_ body: (UnsafePointer<sockaddr>) -> R) -> R {
    unsafe withUnsafePointer(to: storage) {
      unsafe body(UnsafeRawPointer($0).assumingMemoryBound(to: sockaddr.self))
    }
  }

  var isIPv6: Bool { Int32(storage.ss_family) == AF_INET6 }

  /// Whether the address is in 127.0.0.0/8, also when mapped to IPv6, or is `::1`.
  var isLoopback: Bool {
    let host = host
    return host.hasPrefix("127.") || host.hasPrefix("::ffff:127.") || host == "::1"
  }

  var port: UInt16 {
    unsafe withSockaddr { address in
      let raw = unsafe UnsafeRawPointer(address)
      return unsafe Int32(address.pointee.sa_family) == AF_INET6
        ? UInt16(bigEndian: raw.assumingMemoryBound(to: sockaddr_in6.self).pointee.sin6_port)
        : UInt16(bigEndian: raw.assumingMemoryBound(to: sockaddr_in.self).pointee.sin_port)
    }
  }

  /// The address without its port. A link-local IPv6 address includes its zone, as in
  /// `fe80::1%eth0`.
  var host: String {
    var text = [CChar](repeating: 0, count: 64)
    let length = text.count
    _ = unsafe withSockaddr { address in unsafe uv_ip_name(address, &text, length) }
    let bare = Self.string(text)
    // `uv_ip_name` omits the zone.
    let zone = unsafe withSockaddr { unsafe UnsafeRawPointer($0).load(as: sockaddr_in6.self) }
      .sin6_scope_id
    guard isIPv6, zone != 0, unsafe if_indextoname(zone, &text) != nil else { return bare }
    return "\(bare)%\(Self.string(text))"
  }

  private static func string(_ text: [CChar]) -> String {
    String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }

  var description: String { HostPort(host: host, port: port).description }
}

internal import CLibUV

/// Resolves the host names that one event loop connects to, and remembers their addresses.
///
/// A lookup continues after the connection attempt that started it has ended. The next attempt uses
/// the remembered addresses at once and refreshes old ones in the background. Connections therefore
/// succeed even if lookups take longer than an attempt may, or fail for a while.
final class NameResolver {
  private final class Lookup {
    let target: HostPort
    let loop: EventLoop
    /// The connections that have no address to try yet.
    var waiting: [Connection] = []

    init(_ target: HostPort, _ loop: EventLoop) {
      self.target = target
      self.loop = loop
    }
  }

  private struct Known {
    /// In the order in which they are to be tried.
    var addresses: [SocketAddress]
    /// When the name is due for another lookup, on the loop's clock in milliseconds.
    var refreshAt: UInt64
  }

  private var known: [HostPort: Known] = [:]
  private var lookups: [HostPort: Lookup] = [:]

  var hasPendingLookups: Bool { !lookups.isEmpty }

  /// Calls `connection.resolved`, either at once or when the lookup has finished.
  func resolve(_ target: HostPort, for connection: Connection) {
    let now = unsafe uv_now(connection.loop.raw)
    let isFresh = now < (known[target]?.refreshAt ?? 0)
    let status = lookups[target] == nil && !isFresh ? start(Lookup(target, connection.loop)) : 0
    if let known = known[target] { return connection.resolved(known.addresses, status: 0) }
    guard status == 0 else { return connection.resolved([], status: status) }
    lookups[target]?.waiting.removeAll { !$0.isConnecting }
    lookups[target]?.waiting.append(connection)
  }

  /// Makes later attempts try this address last. An address that never responds would otherwise
  /// delay every attempt by `LoopLimits.addressTimeout`.
  func demote(_ address: SocketAddress, of target: HostPort) {
    guard let at = known[target]?.addresses.firstIndex(of: address) else { return }
    known[target]?.addresses.remove(at: at)
    known[target]?.addresses.append(address)
  }

  /// Records the result of a lookup. Addresses that were already known keep their order.
  func record(_ addresses: [SocketAddress], of target: HostPort, refreshAt: UInt64 = 0) {
    if known[target] == nil, known.count >= LoopLimits.rememberedNames { known = [:] }
    let kept = known[target]?.addresses.filter(addresses.contains) ?? []
    known[target] = Known(
      addresses: kept + addresses.filter { !kept.contains($0) }, refreshAt: refreshAt)
  }

  private func start(_ lookup: Lookup) -> Int32 {
    let request = UnsafeMutablePointer<uv_getaddrinfo_t>.allocate(capacity: 1)
    unsafe request.pointee.data = Unmanaged.passUnretained(lookup).toOpaque()
    var hints = unsafe addrinfo()
    unsafe hints.ai_family = AF_UNSPEC
    unsafe hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    let status = unsafe uv_getaddrinfo(
      lookup.loop.raw, request, { unsafe NameResolver.didLookUp($0, $1, $2) }, lookup.target.host,
      String(lookup.target.port), &hints)
    if status == 0 { lookups[lookup.target] = lookup } else { unsafe request.deallocate() }
    return status
  }

  private static func didLookUp(
    _ request: UnsafeMutablePointer<uv_getaddrinfo_t>?, _ status: Int32,
    _ found: UnsafeMutablePointer<addrinfo>?
  ) {
    guard let request = unsafe request else { return }
    let lookup = unsafe Unmanaged<Lookup>.fromOpaque(request.pointee.data).takeUnretainedValue()
    let addresses = unsafe SocketAddress.list(found)
    unsafe request.deallocate()
    unsafe uv_freeaddrinfo(found)
    let resolver = lookup.loop.resolver
    lookup.loop.noteWork()
    resolver.lookups[lookup.target] = nil
    if !addresses.isEmpty {
      let refreshAt = unsafe uv_now(lookup.loop.raw) + LoopLimits.nameRefreshMilliseconds
      resolver.record(addresses, of: lookup.target, refreshAt: refreshAt)
    }
    for connection in lookup.waiting { connection.resolved(addresses, status: status) }
  }
}

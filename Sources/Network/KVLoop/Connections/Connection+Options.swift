internal import CLibUV
internal import Glibc

extension Connection {
  /// Disables Nagle's algorithm so that small frames are sent immediately, and sets timeouts so
  /// that a dead peer machine is detected within half a minute. Keepalive probes cover an idle
  /// connection, and `DeadPeerMonitor` covers unacknowledged data.
  func setSocketOptions() {
    guard let tcp = unsafe rawAs(uv_tcp_t.self) else { return }
    unsafe uv_tcp_nodelay(tcp, 1)
    unsafe uv_tcp_keepalive(tcp, 1, UInt32(LoopLimits.keepAliveIdleSeconds))
    #if os(Linux)
      guard let descriptor else { return }
      set(descriptor, TCP_KEEPINTVL, LoopLimits.keepAliveIntervalSeconds)
      set(descriptor, TCP_KEEPCNT, LoopLimits.keepAliveProbes)
    #endif
  }

  /// Whether the peer has closed at least its sending side, even if reading has not reached the end
  /// of the input. This costs a system call.
  package var hasPeerStoppedSending: Bool {
    guard isOpen, let descriptor else { return true }
    // This is POLLRDHUP, which Glibc declares only with `_GNU_SOURCE`.
    var request = pollfd(fd: descriptor, events: 0x2000, revents: 0)
    return unsafe poll(&request, 1, 0) > 0
  }

  private func set(_ descriptor: Int32, _ option: Int32, _ value: Int32) {
    var value = value
    // Ignore errors. If the system does not support an option, its default timeouts apply.
    _ = unsafe setsockopt(
      descriptor, Int32(IPPROTO_TCP), option, &value, socklen_t(MemoryLayout<Int32>.size))
  }
}

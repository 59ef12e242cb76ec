internal import Glibc
internal import JepsenSupport
internal import KVBase

/// Reserves a loopback port for a node, even while the node is down between restarts.
///
/// The port is below the ephemeral range, so that no outgoing connection can take it while the node
/// is down. The reservation is a socket that is bound but does not listen. It stops other processes
/// from choosing the port, but a node can still listen on the port with `SO_REUSEADDR`, as servers
/// normally do.
struct PortReservation: ~Copyable, Sendable {
  let port: UInt16
  private let descriptor: Int32

  private init(port: UInt16, descriptor: Int32) {
    self.port = port
    self.descriptor = descriptor
  }

  deinit { close(descriptor) }

  private static let lowest: UInt16 = 10_000

  /// Reserves the first free port. The search starts at an offset derived from the PID, so that
  /// concurrent harness processes try different ports. Returns `nil` if no port is free.
  static func make() -> PortReservation? {
    let low = Int(lowest)
    let high = Int(max(firstEphemeral(), lowest + 1000))
    let first = Int(UInt32(bitPattern: getpid()) &* 2_654_435_761 >> 8)
    for turn in 0..<high - low {
      let port = UInt16(low + (first + turn) % (high - low))
      if let made = PortReservation.reserve(port) { return made }
    }
    return nil
  }

  /// - Parameter isReused: Accepts a port that still has closed connections of an earlier run.
  fileprivate static func reserve(_ port: UInt16, isReused: Bool = false) -> PortReservation? {
    let made = socket(AF_INET, Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
    guard made >= 0 else { return nil }
    func allowReuse() -> Bool {
      var yes: Int32 = 1
      return unsafe setsockopt(
        made, SOL_SOCKET, SO_REUSEADDR, &yes, socklen_t(MemoryLayout<Int32>.size)) == 0
    }
    // Without SO_REUSEADDR, the bind fails if the port is in use in any way.
    guard !isReused || allowReuse(),
      unsafe LoopbackAddress.with(port: port, { unsafe bind(made, $0, $1) }) == 0, allowReuse()
    else {
      close(made)
      return nil
    }
    return PortReservation(port: port, descriptor: made)
  }

  /// Returns the first port of the ephemeral range, which the kernel uses for outgoing connections.
  private static func firstEphemeral() -> UInt16 {
    let text = Scratch.read("/proc/sys/net/ipv4/ip_local_port_range")
    return text.split(whereSeparator: \.isWhitespace).first.flatMap { UInt16($0) } ?? 32_768
  }
}

/// Wraps a `PortReservation` in a class, because an array cannot hold noncopyable values.
final class HeldPort: Sendable {
  private let reservation: PortReservation
  var port: UInt16 { reservation.port }

  private init(_ reservation: consuming PortReservation) { self.reservation = reservation }

  /// Reserves the next port of `PortSequence`, or any free port if that has not been started.
  static func next() throws(SystemProblem) -> HeldPort {
    guard let port: UInt16 = PortSequence.next() else {
      guard let made = PortReservation.make() else { throw SystemProblem("no free port was found") }
      return HeldPort(made)
    }
    guard let made = PortReservation.reserve(port, isReused: true) else {
      throw SystemProblem("port \(port) is in use: choose another --first-port")
    }
    return HeldPort(made)
  }
}

/// The consecutive ports that this process and its nodes use, if the user has chosen the first.
package enum PortSequence {
  /// Leaves room for the ports of the largest cluster.
  package static let firstPorts: ClosedRange<Int> = 1024...64_000

  private static let upcoming = Locked<UInt16?>(nil)

  package static func start(at port: Int?) { upcoming.withLock { $0 = port.map { UInt16($0) } } }

  static func next() -> UInt16? {
    upcoming.withLock { port in
      defer { port? += 1 }
      return port
    }
  }
}

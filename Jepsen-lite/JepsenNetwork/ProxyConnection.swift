/// A connection accepted by a proxy, paired with the upstream connection to its target.
final class ProxyConnection {
  enum Phase {
    /// The proxy is finding out which endpoint opened the connection.
    case identifying
    /// The link is cut, so the proxy has not connected to the target yet.
    case held
    /// The upstream connection is being established.
    case connecting
    case open
  }

  let id: ConnectionID
  let target: UInt16
  var phase = Phase.identifying
  let opener: Socket
  /// The upstream socket. It is closed until the proxy starts connecting to the target.
  let upstream: Socket
  /// The two directions of the connection: from the opener to the target, and back. Both are `nil`
  /// until the proxy knows which endpoint opened the connection.
  var forward: Pipe?
  var backward: Pipe?

  init(id: ConnectionID, opener: Int32, target: UInt16) {
    self.id = id
    self.target = target
    self.opener = Socket(opener, token: id.token(of: .opener))
    upstream = Socket(-1, token: id.token(of: .upstream))
  }

  /// Returns the pipe that reads from `end`.
  func pipe(from end: Socket) -> Pipe? { end === opener ? forward : backward }
  func pipe(to end: Socket) -> Pipe? { end === opener ? backward : forward }
  func other(than end: Socket) -> Socket { end === opener ? upstream : opener }

  var isCut: Bool {
    forward?.link.rule.isCut == true || backward?.link.rule.isCut == true
  }
}

/// Identifies a connection for the lifetime of the network. `slot` is its index in the connection
/// table. `use` counts how often that index has been used, so that a stale ID never matches a new
/// connection.
struct ConnectionID: Hashable, Sendable {
  enum End: UInt64 {
    case opener = 0
    case upstream = 1
    /// The epoll token belongs to a listening socket, and `slot` is the listener's index.
    case listener = 2
    /// The epoll token belongs to a UDP socket, and `slot` is its index in the `DatagramRelay`.
    case datagrams = 3
  }

  var slot: Int
  var use: UInt32

  func token(of end: End) -> UInt64 {
    UInt64(use) << 32 | UInt64(slot) << 2 | end.rawValue
  }

  init(slot: Int, use: UInt32) {
    self.slot = slot
    self.use = use
  }

  init(token: UInt64) {
    slot = Int(token & 0xffff_ffff) >> 2
    use = UInt32(token >> 32)
  }
}

/// A listening socket that accepts connections for an endpoint.
struct Listener {
  var descriptor: Int32
  var to: Endpoint
  var target: UInt16
  /// The endpoint that opens all connections to this listener; `nil` if it is looked up for each
  /// connection.
  var from: Endpoint?
  var search: SourceSearch?
}

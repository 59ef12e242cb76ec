internal import KVBase
internal import KVClientCore
internal import KVLoop
internal import KVWire

/// The address of a peer. It is `HOST:PORT`, or `HOST:PORT (IP)` for one of the addresses of a host
/// name. TLS checks the name in both forms.
struct DialTarget {
  let address: HostPort
  let numericHost: String?

  init?(parsing text: String) {
    let parts: [Substring] = text.split(separator: " ")
    let isPinned: Bool = parts.count == 2 && parts[1].hasPrefix("(") && text.hasSuffix(")")
    guard let address = HostPort(parsing: isPinned ? String(parts[0]) : text) else { return nil }
    self.address = address
    numericHost = isPinned ? String(parts[1].dropFirst().dropLast()) : nil
  }

  func text(at numericHost: String) -> String { "\(address) (\(numericHost))" }
}

/// A TCP connection to one node. It encodes outgoing frames and passes incoming bytes and
/// connection events to the `ClientDriver`.
final class PeerConnection: ConnectionHandler {
  let peer: PeerID
  private unowned let driver: ClientDriver
  private let target: DialTarget
  private var decoder = FrameDecoder()
  /// `nil` once the connection is closed. After the client has closed the connection, its events
  /// are no longer reported to the driver.
  private var connection: Connection?

  init(driver: ClientDriver, peer: PeerID, target: DialTarget) {
    self.driver = driver
    self.peer = peer
    self.target = target
    connection = Connection.connect(
      loop: driver.loop, to: target.address, at: target.numericHost, tls: driver.tls, handler: self)
  }

  func send(_ type: FrameType, stream: UInt32, bytes: [UInt8], from start: Int, to end: Int) {
    guard let connection else { return }
    // The client sends a PING when the peer has been silent. The peer may just be busy receiving a
    // large request, so report progress if it has accepted more bytes.
    if type == .ping, connection.hasDrained() { driver.didMakeWriteProgress(self) }
    let position = FrameEncoder.begin(type, stream: stream, into: &connection.output)
    unsafe bytes.withUnsafeBytes {
      unsafe connection.output.append(raw: UnsafeRawBufferPointer(rebasing: $0[start..<end]))
    }
    FrameEncoder.end(position, into: &connection.output)
    connection.setNeedsFlush()
  }

  func close() {
    let closed = connection
    connection = nil
    closed?.close()
  }

  func closeAfterSending() {
    let closed = connection
    connection = nil
    closed?.closeAfterFlush()
  }

  // MARK: ConnectionHandler

  func connectionDidOpen(_ connection: Connection) {
    guard self.connection != nil else { return }
    driver.didOpen(self, isConfidential: connection.isEncrypted || connection.isLoopback)
  }

  func connection(_ connection: Connection, didSkip hosts: [String]) {
    guard self.connection != nil else { return }
    driver.didDiscover(hosts.map(target.text(at:)), through: self)
  }

  func connection(_ connection: Connection, didRead bytes: Bytes) {
    guard self.connection != nil else { return }
    decoder.feed(bytes)
    driver.didReceive(&decoder, from: self)
  }

  func connection(_ connection: Connection, didClose reason: CloseReason) {
    guard self.connection != nil else { return }
    self.connection = nil
    switch reason {
    case .failed(let error) where error.kind == .refused:
      driver.didClose(self, refused: true, because: nil)
    case .failed(let error) where error.kind == .nameNotFound || error.kind == .unreachable:
      driver.didClose(self, refused: false, because: error.description)
    case .failed(let error) where error.kind == .tls: driver.didFailTLS(self, error)
    default:
      driver.didClose(self, refused: false, because: nil)
    }
  }
}

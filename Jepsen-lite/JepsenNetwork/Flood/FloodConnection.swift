internal import Glibc
internal import KVBase
internal import KVWire

/// One of a flood's connections. It does the handshake, answers pings, and reconnects.
final class FloodConnection {
  private static let reconnectNanoseconds: UInt64 = 200_000_000
  /// A connection with this much unsent output drops further requests.
  private static let outputBytes: Int = 256 << 10

  private let port: UInt16
  private let hello: Bytes
  private var descriptor: Int32 = -1
  private var nextAttempt: UInt64 = 0
  private var decoder: FrameDecoder = FrameDecoder()
  private var output: ByteWriter = ByteWriter()
  /// Whether the socket was full at the last write.
  private var isBlocked: Bool = false
  /// Whether the node's HELLO has arrived.
  private(set) var isReady: Bool = false
  private(set) var inFlight: Int = 0

  init(port: UInt16, token: String) {
    var hello = Hello(
      role: .client, clusterID: 0, creationDigest: 0, node: NodeID(0), directoryID: 0,
      isEmptyNode: false, software: "flood")
    hello.token = AccessToken(Bytes(token))
    var writer = ByteWriter()
    hello.encode(into: &writer)
    self.hello = writer.take()
    self.port = port
  }

  deinit { close() }

  /// Returns false if it drops the request. A queue here would hide delay from the node.
  func submit(_ request: Bytes, stream: UInt32) -> Bool {
    guard isReady, !isBlocked, output.count < Self.outputBytes else { return false }
    append(.request, stream, request)
    inFlight += 1
    return true
  }

  /// Connects if necessary, sends the output, and returns the events to wait for.
  func flush(now: UInt64) -> pollfd {
    if descriptor < 0, now >= nextAttempt {
      nextAttempt = now + Self.reconnectNanoseconds
      descriptor = Descriptor.connect(to: port)
      append(.hello, 0, hello)
    }
    if output.count > 0, !isBlocked {
      let transfer = unsafe output.bytes.withUnsafeBytes { unsafe Descriptor.send(descriptor, $0) }
      switch transfer {
      case .moved(let count): output.bytes.removeFirst(count)
      case .wait: break
      case .ended, .failed: close()
      }
      isBlocked = output.count > 0
    }
    return pollfd(fd: descriptor, events: Int16(isBlocked ? POLLIN | POLLOUT : POLLIN), revents: 0)
  }

  /// Handles the result of `poll` with at most one read into `buffer`.
  func handle(_ events: Int32, buffer: inout [UInt8], onResponse: (Frame) -> Void) {
    if events & POLLOUT != 0 { isBlocked = false }
    guard events & ~POLLOUT != 0 else { return }
    let transfer = unsafe buffer.withUnsafeMutableBytes {
      unsafe Descriptor.receive(descriptor, into: $0)
    }
    switch transfer {
    case .moved(let count): decoder.feed(Bytes(Array(buffer[..<count])))
    case .wait: return
    case .ended, .failed: return close()
    }
    do {
      while let frame = try decoder.next() {
        switch frame.type {
        case .response:
          inFlight -= 1
          onResponse(frame)
        case .hello: isReady = true
        case .ping: append(.pong, frame.stream, frame.payload)
        default: return close()
        }
      }
    } catch {
      close()
    }
  }

  private func append(_ type: FrameType, _ stream: UInt32, _ payload: Bytes) {
    FrameEncoder.append(
      Frame(type: type, flags: [], stream: stream, payload: payload), into: &output)
  }

  private func close() {
    if descriptor >= 0 { Descriptor.close(descriptor) }
    descriptor = -1
    decoder = FrameDecoder()
    output.removeAll()
    isBlocked = false
    isReady = false
    inFlight = 0
  }
}

import Foundation
import KVBase
import KVWire
import Testing

@testable import KVServer

/// A blocking connection to a node.
final class NodeSocket {
  private let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
  private var decoder = FrameDecoder(requiresChecksums: true)

  init(port: UInt16) throws {
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_addr.s_addr = INADDR_LOOPBACK.bigEndian
    address.sin_port = port.bigEndian
    let status = unsafe withUnsafePointer(to: address) {
      let general = unsafe UnsafeRawPointer($0).assumingMemoryBound(to: sockaddr.self)
      return unsafe connect(descriptor, general, socklen_t(MemoryLayout<sockaddr_in>.size))
    }
    try #require(status == 0)
    var limit = timeval(tv_sec: 60, tv_usec: 0)
    for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
      _ = unsafe setsockopt(
        descriptor, SOL_SOCKET, option, &limit, socklen_t(MemoryLayout<timeval>.size))
    }
  }

  deinit { close(descriptor) }

  /// Runs `body` with the port of a new node, which logs every request as slow, within its rate
  /// limit.
  static func withNode(
    log: @escaping @Sendable (String) -> Void = { _ in }, _ body: (UInt16) throws -> Void
  ) throws {
    let temporary = try TemporaryDirectory()
    let port = try StartTests.Occupant().port
    var configuration = DataDirectoryTests.configuration(temporary.path + "/n1", partitions: 1)
    configuration.listen = "127.0.0.1:\(port)"
    configuration.tracing.slowThreshold = .zero
    let server = try Server(configuration, log: log, onStop: { _ in })
    defer {
      server.beginShutdown()
      server.join()
      withExtendedLifetime(temporary) {}
    }
    try body(port)
  }

  /// Sends the frames in one write.
  func write(_ frames: [Frame]) throws {
    var writer = ByteWriter()
    for frame in frames { FrameEncoder.append(frame, into: &writer) }
    let sent = unsafe send(descriptor, writer.bytes, writer.count, Int32(MSG_NOSIGNAL))
    try #require(sent == writer.count)
  }

  func nextFrame() throws -> Frame {
    var buffer = [UInt8](repeating: 0, count: 4096)
    while true {
      if let frame = try decoder.next() { return frame }
      let count = unsafe read(descriptor, &buffer, 4096)
      try #require(count > 0)
      decoder.feed(Bytes(Array(buffer[..<count])))
    }
  }

  /// Sends a frame and returns the next frame from the node.
  func exchange(_ type: FrameType, _ payload: Bytes) throws -> Frame {
    try write([Frame(type: type, stream: 0, payload: payload)])
    return try nextFrame()
  }
}

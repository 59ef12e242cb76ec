import Dispatch
import KVBase
import KVWire
import TestSupport

@testable import KVServer

/// A blocking connection to a node.
final class NodeSocket {
  private let socket: LoopbackSocket
  private var decoder = FrameDecoder(requiresChecksums: true)

  init(port: UInt16) throws {
    socket = try LoopbackSocket(connectingTo: port, timeoutSeconds: 60)
  }

  /// Runs `body` with the port of a new node, which logs every request as slow, within its rate
  /// limit.
  static func withNode(
    log: @escaping @Sendable (String) -> Void = { _ in }, _ body: (UInt16) throws -> Void
  ) throws {
    let temporary = try TemporaryDirectory()
    let port = try LoopbackSocket.freePort()
    var configuration = DataDirectoryTests.configuration(temporary.path + "/n1", partitions: 1)
    configuration.listen = "127.0.0.1:\(port)"
    configuration.tracing.slowThreshold = .zero
    let isStopped = DispatchSemaphore(value: 0)
    let server = try Server(configuration, log: log, onStop: { _ in isStopped.signal() })
    defer {
      server.beginShutdown()
      isStopped.wait()
      withExtendedLifetime(temporary) {}
    }
    try body(port)
  }

  /// Sends the frames in one write.
  func write(_ frames: [Frame]) throws {
    var writer = ByteWriter()
    for frame in frames { FrameEncoder.append(frame, into: &writer) }
    try socket.send(writer.take().array)
  }

  func nextFrame() throws -> Frame {
    while true {
      if let frame = try decoder.next() { return frame }
      decoder.feed(Bytes(try socket.receive(atMost: 4096)))
    }
  }

  /// Sends a frame and returns the next frame from the node.
  func exchange(_ type: FrameType, _ payload: Bytes) throws -> Frame {
    try write([Frame(type: type, stream: 0, payload: payload)])
    return try nextFrame()
  }
}

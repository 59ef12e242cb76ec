internal import KVBase
internal import KVWire

/// One end of a connection in memory. It encodes and decodes frames as a socket's owner does.
final class Channel {
  private var output = ByteWriter()
  private var decoder = FrameDecoder()
  private var hasInput = false
  /// The two ends keep each other alive until the process exits.
  private var other: Channel?

  static func pair() -> (Channel, Channel) {
    let first = Channel()
    let second = Channel()
    first.other = second
    second.other = first
    return (first, second)
  }

  func send(_ type: FrameType, _ stream: UInt32, _ write: (inout ByteWriter) -> Void) {
    let position = FrameEncoder.begin(type, stream: stream, into: &output)
    write(&output)
    FrameEncoder.end(position, into: &output)
  }

  /// Passes the output to the other end. Returns false if there was none.
  func flush() -> Bool {
    guard output.count > 0 else { return false }
    other?.decoder.feed(Bytes(output.bytes).detached())
    other?.hasInput = true
    output.removeAll()
    return true
  }

  func receive(_ handle: (Frame) -> Void) throws {
    guard hasInput else { return }
    hasInput = false
    while let frame = try decoder.next() { handle(frame) }
  }
}

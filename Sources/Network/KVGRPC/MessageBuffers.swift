internal import KVBase
internal import KVWire

/// A message starts with a compression flag and a big-endian u32 length.
private let prefixBytes = 5

/// Splits the body of a request into messages. It grows only with the bytes that have arrived.
struct IncomingMessages {
  private var buffer: [UInt8] = []
  private var start = 0

  var isEmpty: Bool { buffer.isEmpty }
  var heldBytes: Int { buffer.count }

  mutating func append(_ bytes: UnsafeRawBufferPointer) {
    if start > 0 {
      buffer = Array(buffer[start...])
      start = 0
    }
    unsafe buffer.append(contentsOf: bytes)
  }

  /// Returns the next message if it is complete. An invalid prefix is refused at once.
  mutating func next(limit: Int) throws(GRPCStatus) -> Bytes? {
    let body = start + prefixBytes
    guard buffer.count >= body else { return nil }
    guard buffer[start] == 0 else {
      throw GRPCStatus(.unimplemented, "compressed messages are not supported: disable compression")
    }
    let length = Int(Bytes(buffer).load(UInt32.self, at: start + 1))
    guard length <= limit else {
      // Clients recognize this text of grpc-go.
      throw GRPCStatus(
        .resourceExhausted, "grpc: received message larger than max (\(length) vs. \(limit))")
    }
    guard buffer.count >= body + length else { return nil }
    start = body + length
    let message = Bytes(buffer)[body..<start]
    if start == buffer.count { self = IncomingMessages() }
    // A watch keeps its key, which must not retain the other messages.
    return message.isSmallPart ? message.detached() : message
  }
}

/// The messages of a response that flow control has not let through yet. The request budget limits
/// their size.
struct OutgoingMessages {
  private static var overheadBytes: Int { 64 }

  private var messages = RingQueue<[UInt8]>(limit: 1 << 30)
  /// The position in the first message. It is negative within the prefix.
  private var offset = -prefixBytes
  private(set) var heldBytes = 0

  var isEmpty: Bool { heldBytes == 0 }

  mutating func append(_ message: [UInt8]) {
    if messages.append(message) { heldBytes += message.count + Self.overheadBytes }
  }

  /// Moves as many bytes as fit into `target`, and returns their number.
  mutating func move(into target: UnsafeMutableRawBufferPointer) -> Int {
    var filled = 0
    while filled < target.count, let message = messages.first {
      if offset < 0 {
        unsafe target[filled] = UInt8(truncatingIfNeeded: message.count >> (8 * (-offset - 1)))
        filled += 1
        offset += 1
      } else {
        let part = message[offset...].prefix(target.count - filled)
        let free = unsafe UnsafeMutableRawBufferPointer(rebasing: target[filled...])
        unsafe part.withUnsafeBytes { unsafe free.copyMemory(from: $0) }
        filled += part.count
        offset = part.endIndex
      }
      guard offset == message.count else { continue }
      _ = messages.popFirst()
      heldBytes -= message.count + Self.overheadBytes
      offset = -prefixBytes
    }
    return filled
  }
}

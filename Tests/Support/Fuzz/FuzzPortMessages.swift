import KVBase
import KVRedis
import KVRedisStore

/// The payloads of a `PortMessage`.
extension FuzzTarget {
  /// A node must respond to a query with the announcement that it has received.
  static let scanCursor = FuzzTarget(name: "port cursor", seeds: cursorSeeds) { bytes in
    let response = Locked(Bytes())
    let cursors = ScanCursors { payload, _ in response.withLock { $0 = payload } }
    do {
      try cursors.receive(bytes, from: NodeID(2))
      try cursors.receive(bytes[0..<8], from: NodeID(2))
    } catch {
      return false
    }
    let sent = response.withLock { $0 }
    require(
      bytes.count == 8 || sent == bytes, "cursor: \(bytes.hexadecimal) became \(sent.hexadecimal)")
    return true
  }

  /// This compares values, because the counts of an update are encoded in any order.
  static let counts = FuzzTarget(name: "port counts", seeds: countSeeds) { bytes in
    guard let message = try? CountMessage(decoding: bytes) else { return false }
    let again = try? CountMessage(decoding: message.encoded)
    require(again == message, "counts: \(message) became \(String(describing: again))")
    return true
  }

  @Sendable private static func cursorSeeds() -> [[UInt8]] {
    var writer = ByteWriter()
    for cursor: UInt64 in [9, 8] { writer.append(cursor) }
    writer.append(UInt32(5))
    for text: String in ["user", "key"] { writer.append(short: text) }
    return [writer.bytes]
  }

  @Sendable private static func countSeeds() -> [[UInt8]] {
    var writer = ByteWriter()
    for number: UInt64 in [7, 2] { writer.append(number) }
    let position = writer.bytes
    for kind: UInt8 in 0...2 {
      writer.append(kind)
      for text: String in ["redis", "user", "news"] { writer.append(short: text) }
      writer.append(UInt32(3))
    }
    return [[0], [1] + position, [2] + writer.bytes]
  }
}

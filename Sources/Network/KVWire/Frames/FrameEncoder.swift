package import KVBase

/// The start of an unfinished frame in its writer.
package struct FramePosition: Sendable {
  let start: Int
  let checksummed: Bool
}

/// Encodes frames directly into a connection's output buffer, without copying the payload. `begin`
/// writes the header with a placeholder length, the caller appends the payload, and `end` fills in
/// the length and appends the checksum.
///
///     let position = FrameEncoder.begin(.response, stream: 7, into: &writer)
///     response.encode(into: &writer)
///     FrameEncoder.end(position, into: &writer)
package enum FrameEncoder {
  /// Appends the frame header. Must be matched by one `end` or `abandon` on the same writer before
  /// the next frame is started.
  package static func begin(
    _ type: FrameType, stream: UInt32, flags: FrameFlags = .checksum, into writer: inout ByteWriter
  ) -> FramePosition {
    precondition(
      type != .peer || flags.contains(.checksum),
      "a peer frame requires a checksum, but its flags are \(flags.rawValue)")
    let position = FramePosition(start: writer.count, checksummed: flags.contains(.checksum))
    unsafe writer.append(fixed: Frame.headerSize) { bytes in
      unsafe bytes.storeBytes(of: 0, as: UInt32.self)
      unsafe bytes.storeBytes(of: Frame.version, toByteOffset: 4, as: UInt8.self)
      unsafe bytes.storeBytes(of: type.rawValue, toByteOffset: 5, as: UInt8.self)
      unsafe bytes.storeBytes(of: flags.rawValue.bigEndian, toByteOffset: 6, as: UInt16.self)
      unsafe bytes.storeBytes(of: stream.bigEndian, toByteOffset: 8, as: UInt32.self)
    }
    return position
  }

  /// Fills in the length and appends the checksum. The payload must not exceed
  /// `Frame.payloadLimit`.
  package static func end(_ position: FramePosition, into writer: inout ByteWriter) {
    let payload = payloadCount(position, in: writer)
    precondition(
      payload >= 0 && payload <= Frame.payloadLimit,
      "invalid payload size: \(payload) bytes, the limit is \(Frame.payloadLimit)")
    let checksum = position.checksummed ? Frame.checksumSize : 0
    let length = Frame.headerSize - Frame.lengthSize + payload + checksum
    writer.overwrite(UInt32(length), at: position.start)
    if position.checksummed { writer.append(writer.checksum(from: position.start)) }
  }

  /// Removes the unfinished frame from the writer.
  package static func abandon(_ position: FramePosition, in writer: inout ByteWriter) {
    precondition(
      position.start <= writer.count,
      "frame offset \(position.start) is past the end of the buffer (\(writer.count) bytes)")
    writer.bytes.removeLast(writer.count - position.start)
  }

  /// Payload bytes written since `begin`.
  package static func payloadCount(_ position: FramePosition, in writer: ByteWriter) -> Int {
    writer.count - position.start - Frame.headerSize
  }

  /// Appends a complete frame.
  package static func append(_ frame: Frame, into writer: inout ByteWriter) {
    let position = begin(frame.type, stream: frame.stream, flags: frame.flags, into: &writer)
    writer.append(raw: frame.payload)
    end(position, into: &writer)
  }
}

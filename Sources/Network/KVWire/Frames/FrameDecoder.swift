package import KVBase

/// Splits a connection's byte stream into frames.
///
///     decoder.feed(chunk)
///     while let frame = try decoder.next() { … }
///
/// A frame that lies within one chunk is a slice of that chunk. A frame that spans chunks is
/// assembled in a buffer that grows only as bytes arrive, regardless of the declared length, and
/// never beyond `limit`. An error is permanent, because the rest of the stream can no longer be
/// interpreted.
package struct FrameDecoder: Sendable {
  /// Maximum frame size in bytes, including the length field. Larger frames are rejected. A server
  /// keeps this limit small until it has received HELLO.
  package var limit: Int
  /// Whether to reject frames without a checksum. Peer frames always require one.
  package var requiresChecksums: Bool

  private var chunk = Bytes()
  private var offset = 0
  /// The bytes received so far of an incomplete frame.
  private var partial: [UInt8] = []
  private var failure: WireError?

  package init(limit: Int = Limits.frameBytes, requiresChecksums: Bool = false) {
    precondition(
      limit >= Frame.headerSize + Frame.checksumSize,
      "frame size limit too small: \(limit) bytes cannot hold a header and a checksum")
    self.limit = limit
    self.requiresChecksums = requiresChecksums
  }

  /// Bytes buffered for an incomplete frame.
  package var bufferedBytes: Int { partial.count + chunk.count - offset }

  /// Memory reserved for a frame that spans chunks. For tests: checks that it is bounded.
  package var reservedBytes: Int { partial.capacity }

  /// The bytes that an incomplete frame lacks, or 0 if its header is incomplete too.
  package var missingBytes: Int {
    guard partial.count >= Frame.headerSize else { return 0 }
    return Frame.lengthSize + Int(Bytes(partial).load(UInt32.self, at: 0)) - partial.count
  }

  /// Takes the place of `feed` for bytes from the middle of a frame, which then need no buffer of
  /// their own. Returns false for any other bytes.
  package mutating func continueFrame(with bytes: UnsafeRawBufferPointer) -> Bool {
    guard bytes.count < missingBytes else { return false }
    unsafe append(bytes, total: partial.count + missingBytes)
    return true
  }

  /// Supplies the next chunk read from the socket. All frames of the previous chunk must have been
  /// consumed.
  package mutating func feed(_ bytes: Bytes) {
    guard failure == nil else { return }
    precondition(
      offset == chunk.count,
      "frame decoder fed too early: \(chunk.count - offset) bytes of the previous input are unread")
    chunk = bytes
    offset = 0
  }

  /// Returns the next frame, or `nil` if more bytes are needed. After an error, throws the same
  /// error again.
  package mutating func next() throws(WireError) -> Frame? {
    if let failure { throw failure }
    if chunk.isEmpty { return nil }
    do {
      return partial.isEmpty ? try takeFromChunk() : try takeAcrossChunks()
    } catch {
      failure = error
      chunk = Bytes()
      offset = 0
      partial = []
      throw error
    }
  }

  private mutating func takeFromChunk() throws(WireError) -> Frame? {
    let rest = chunk[offset..<chunk.count]
    guard let size = try checkedSize(of: rest), rest.count >= size else {
      // Copy the remainder, so that a few bytes do not keep the whole chunk alive.
      unsafe rest.withUnsafeBytes { unsafe partial.append(contentsOf: $0) }
      releaseChunk()
      return nil
    }
    let frame = try decode(rest[0..<size])
    offset += size
    if offset == chunk.count { releaseChunk() }
    return frame
  }

  private mutating func takeAcrossChunks() throws(WireError) -> Frame? {
    gather(upTo: Frame.headerSize)
    guard let size = try checkedSize(of: Bytes(partial)) else { return nil }
    gather(upTo: size)
    guard partial.count == size else { return nil }
    let whole = Bytes(partial)
    partial = []
    return try decode(whole)
  }

  /// Moves bytes from the chunk into `partial` until `partial` holds `count` bytes or the chunk
  /// ends.
  private mutating func gather(upTo count: Int) {
    let moved = min(count - partial.count, chunk.count - offset)
    guard moved > 0 else { return }
    unsafe chunk[offset..<offset + moved].withUnsafeBytes {
      unsafe append($0, total: count)
    }
    offset += moved
    if offset == chunk.count { releaseChunk() }
  }

  /// The buffer gets its final size once a third has arrived, so that most bytes move only once.
  private mutating func append(_ bytes: UnsafeRawBufferPointer, total: Int) {
    if 3 * (partial.count + bytes.count) >= total { partial.reserveCapacity(total) }
    unsafe partial.append(contentsOf: bytes)
  }

  private mutating func releaseChunk() {
    chunk = Bytes()
    offset = 0
  }

  /// Returns the size of the frame at the start of `bytes`, including the length field, or `nil` if
  /// the header is incomplete. Rejects an invalid length or header without waiting for the payload.
  private func checkedSize(of bytes: Bytes) throws(WireError) -> Int? {
    guard bytes.count >= Frame.lengthSize else { return nil }
    let size = Frame.lengthSize + Int(bytes.load(UInt32.self, at: 0))
    guard size <= limit else { throw .tooLong(what: "frame", length: size, limit: limit) }
    guard size >= Frame.headerSize else {
      throw .truncated(needed: Frame.headerSize, available: size)
    }
    guard bytes.count >= Frame.headerSize else { return nil }
    let (type, flags) = try checkedHeader(of: bytes)
    if flags.contains(.checksum) {
      let needed = Frame.headerSize + Frame.checksumSize
      guard size >= needed else { throw .truncated(needed: needed, available: size) }
    } else if requiresChecksums || type == .peer {
      throw .invalid("frame: the required checksum is missing")
    }
    return size
  }

  private func checkedHeader(of bytes: Bytes) throws(WireError) -> (FrameType, FrameFlags) {
    let fields = bytes.load(UInt32.self, at: Frame.lengthSize)
    let version = UInt8(fields >> 24)
    let rawType = UInt8(truncatingIfNeeded: fields >> 16)
    guard version == Frame.version else {
      throw .unknownValue(what: "frame version", value: UInt64(version))
    }
    guard let type = FrameType(rawValue: rawType) else {
      throw .unknownValue(what: "frame type", value: UInt64(rawType))
    }
    let flags = FrameFlags(rawValue: UInt16(truncatingIfNeeded: fields))
    guard FrameFlags.known.isSuperset(of: flags) else {
      throw .unknownValue(what: "frame flags", value: UInt64(flags.rawValue))
    }
    return (type, flags)
  }

  /// Decodes a complete frame whose header has passed `checkedSize`.
  private func decode(_ bytes: Bytes) throws(WireError) -> Frame {
    let (type, flags) = try checkedHeader(of: bytes)
    var end = bytes.count
    if flags.contains(.checksum) {
      end -= Frame.checksumSize
      let found = bytes.load(UInt64.self, at: end)
      let expected = unsafe bytes.withUnsafeBytes {
        unsafe XXH3.hash(UnsafeRawBufferPointer(rebasing: $0[..<end]))
      }
      guard found == expected else { throw .checksum(expected: expected, found: found) }
    }
    return Frame(
      type: type, flags: flags, stream: bytes.load(UInt32.self, at: 8),
      payload: bytes[Frame.headerSize..<end])
  }
}

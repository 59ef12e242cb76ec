/// Reads big-endian integers and slices from `Bytes` without copying. Every length is validated
/// before it is used.
@frozen
@usableFromInline
package struct ByteReader: Sendable {
  @usableFromInline let bytes: Bytes
  @usableFromInline package var offset: Int

  @inlinable
  package init(_ bytes: Bytes) {
    self.bytes = bytes
    offset = 0
  }

  @inlinable package var remaining: Int { bytes.count - offset }
  @inlinable package var isAtEnd: Bool { offset == bytes.count }

  @inlinable
  package mutating func read<T: FixedWidthInteger & BitwiseCopyable>(
    _ type: T.Type = T.self
  ) throws(WireError) -> T {
    let size = MemoryLayout<T>.size
    guard remaining >= size else { throw .truncated(needed: size, available: remaining) }
    let value = bytes.load(T.self, at: offset)
    offset += size
    return value
  }

  @inlinable
  package mutating func readBool() throws(WireError) -> Bool {
    let value = try read(UInt8.self)
    guard value <= 1 else { throw .unknownValue(what: "flag", value: UInt64(value)) }
    return value == 1
  }

  /// Reads the next `count` bytes.
  @inlinable
  package mutating func read(count: Int) throws(WireError) -> Bytes {
    guard count >= 0, remaining >= count else {
      throw .truncated(needed: count, available: remaining)
    }
    let slice = bytes[offset..<offset + count]
    offset += count
    return slice
  }

  /// Reads a `u32` length of at most `limit`, then that many bytes.
  @inlinable
  package mutating func readSized(limit: Int, what: StaticName) throws(WireError) -> Bytes {
    let count = Int(try read(UInt32.self))
    guard count <= limit else { throw .tooLong(what: what, length: count, limit: limit) }
    return try read(count: count)
  }

  /// Reads a `u16` length of at most `limit`, then that many bytes.
  @inlinable
  package mutating func readShort(limit: Int, what: StaticName) throws(WireError) -> Bytes {
    let count = Int(try read(UInt16.self))
    guard count <= limit else { throw .tooLong(what: what, length: count, limit: limit) }
    return try read(count: count)
  }

  /// Reads a `u16` length, then that many bytes of UTF-8 text.
  package mutating func readText(limit: Int, what: StaticName) throws(WireError) -> String {
    guard let text = try readShort(limit: limit, what: what).text else { throw .invalid(what) }
    return text
  }

  /// Reads a `u32` item count of at most `limit`. Checks that enough input remains for that many
  /// items of `minimumSize` bytes each.
  @inlinable
  package mutating func readCount(
    limit: Int, minimumSize: Int, what: StaticName
  ) throws(WireError) -> Int {
    let count = Int(try read(UInt32.self))
    guard count <= limit else { throw .tooLong(what: what, length: count, limit: limit) }
    guard count * minimumSize <= remaining else {
      throw .truncated(needed: count * minimumSize, available: remaining)
    }
    return count
  }

  /// Reads the u8 raw value of an enum.
  @inlinable
  package mutating func readCase<Case: RawRepresentable<UInt8>>(what: StaticName) throws(WireError)
    -> Case
  {
    let raw = try read(UInt8.self)
    guard let value = Case(rawValue: raw) else {
      throw .unknownValue(what: what, value: UInt64(raw))
    }
    return value
  }

  /// Reads a u32 count, and then that many elements.
  @inlinable
  package mutating func readList<Element>(
    limit: Int = .max, _ element: (inout ByteReader) throws(WireError) -> Element
  ) throws(WireError) -> [Element] {
    var list: [Element] = []
    for _ in 0..<(try readCount(limit: limit, minimumSize: 1, what: "list")) {
      list.append(try element(&self))
    }
    return list
  }

  /// Reads all remaining bytes.
  @inlinable
  package mutating func readRest() -> Bytes {
    let slice = bytes[offset..<bytes.count]
    offset = bytes.count
    return slice
  }

  @inlinable
  package func finish() throws(WireError) {
    guard isAtEnd else { throw .trailing(count: remaining) }
  }
}

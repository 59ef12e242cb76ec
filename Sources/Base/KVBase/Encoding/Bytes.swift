internal import Glibc

/// A slice of a shared, immutable byte buffer. The value occupies 16 bytes, and slicing never
/// copies.
///
/// A frame, the command in it, and the log entry and append message that carry the command can
/// therefore all share one buffer.
@frozen
@usableFromInline
package struct Bytes: Sendable {
  @usableFromInline let storage: [UInt8]
  @usableFromInline let start: UInt32
  @usableFromInline let end: UInt32

  /// Wraps all of `storage`, which must be smaller than 4 GiB.
  @inlinable
  package init(_ storage: [UInt8]) {
    self.storage = storage
    start = 0
    end = UInt32(storage.count)
  }

  @inlinable
  init(storage: [UInt8], start: UInt32, end: UInt32) {
    self.storage = storage
    self.start = start
    self.end = end
  }

  @inlinable package init() { self.init([]) }
  @inlinable package init(_ text: String) { self.init(Array(text.utf8)) }

  @inlinable package var count: Int { Int(end - start) }
  @inlinable package var isEmpty: Bool { start == end }

  /// The byte at `offset` from the start of this slice.
  @inlinable
  package subscript(offset: Int) -> UInt8 {
    if offset < 0 || offset >= count { Self.outOfBounds(offset, length: 1, count: count) }
    return storage[Int(start) + offset]
  }

  /// A subslice that shares the buffer. `range` is relative to the start of this slice.
  @inlinable
  package subscript(range: Range<Int>) -> Bytes {
    if range.lowerBound < 0 || range.upperBound > count {
      Self.outOfBounds(range.lowerBound, length: range.count, count: count)
    }
    return Bytes(
      storage: storage, start: start + UInt32(range.lowerBound),
      end: start + UInt32(range.upperBound))
  }

  /// Building the message here keeps the callers small enough to be inlined.
  @usableFromInline @inline(never)
  static func outOfBounds(_ offset: Int, length: Int, count: Int) -> Never {
    preconditionFailure("cannot access \(length) bytes at offset \(offset) of \(count) bytes")
  }

  /// A copy of the bytes as a separate array.
  @inlinable package var array: [UInt8] { Array(storage[Int(start)..<Int(end)]) }

  /// Returns a copy with its own buffer. Use it for long-lived data that would otherwise keep a
  /// large buffer alive.
  @inlinable package func detached() -> Bytes { Bytes(array) }

  /// The size of the underlying buffer that this slice keeps alive, in bytes.
  @inlinable package var bufferCount: Int { storage.count }

  /// Whether this slice covers less than half of its buffer.
  @inlinable package var isSmallPart: Bool { count * 2 < storage.count }

  /// For tests: whether both slices use the same buffer.
  package func sharesBuffer(with other: Bytes) -> Bool {
    unsafe storage.withUnsafeBufferPointer { mine in
      unsafe other.storage.withUnsafeBufferPointer { unsafe mine.baseAddress == $0.baseAddress }
    }
  }

  /// Returns the big-endian integer at `offset` from the start of this slice.
  @inlinable @inline(__always)
  package func load<T: FixedWidthInteger & BitwiseCopyable>(_ type: T.Type, at offset: Int) -> T {
    let size = MemoryLayout<T>.size
    if offset < 0 || offset + size > count { Self.outOfBounds(offset, length: size, count: count) }
    return unsafe storage.withUnsafeBytes {
      T(bigEndian: unsafe $0.loadUnaligned(fromByteOffset: Int(start) + offset, as: T.self))
    }
  }

  /// Exposes the bytes for C calls, which must not keep the pointer.
  @inlinable
  package func withUnsafeBytes<R, E: Error>(
    _ body: (UnsafeRawBufferPointer) throws(E) -> R
  ) throws(E) -> R {
    try unsafe storage.withUnsafeBufferPointer { (buffer) throws(E) -> R in
      try unsafe body(
        UnsafeRawBufferPointer(rebasing: UnsafeRawBufferPointer(buffer)[Int(start)..<Int(end)]))
    }
  }

  /// The bytes as a string, or `nil` if they are not valid UTF-8.
  package var text: String? { String(validating: storage[Int(start)..<Int(end)], as: UTF8.self) }

  /// The bytes as text, with replacement characters for invalid UTF-8.
  package var string: String { String(decoding: array, as: UTF8.self) }

  package func firstIndex(of byte: UInt8) -> Int? {
    unsafe withUnsafeBytes { unsafe $0.firstIndex(of: byte) }
  }

  package func hasPrefix(_ prefix: Bytes) -> Bool {
    prefix.count <= count && self[0..<prefix.count] == prefix
  }
}

extension Bytes: Hashable, Comparable {
  @inlinable
  package static func == (a: Bytes, b: Bytes) -> Bool {
    guard a.count == b.count else { return false }
    return a.compare(b) == 0
  }

  /// Compares lexicographically by unsigned byte, which matches RocksDB's key order.
  @inlinable package static func < (a: Bytes, b: Bytes) -> Bool { a.compare(b) < 0 }

  @usableFromInline
  func compare(_ other: Bytes) -> Int {
    let common = min(count, other.count)
    let order = unsafe withUnsafeBytes { mine in
      unsafe other.withUnsafeBytes { theirs in
        guard let a = mine.baseAddress, let b = theirs.baseAddress else { return Int32(0) }
        return unsafe memcmp(a, b, common)
      }
    }
    if order != 0 { return Int(order) }
    return count == other.count ? 0 : (count < other.count ? -1 : 1)
  }

  @inlinable
  package func hash(into hasher: inout Hasher) {
    hasher.combine(XXH3.hash(self))
  }
}

extension Bytes: CustomStringConvertible, ExpressibleByStringLiteral {
  @inlinable package init(stringLiteral: String) { self.init(stringLiteral) }

  /// The quoted text if it is printable, otherwise hexadecimal. Both forms are cut off at 64 bytes.
  @usableFromInline package var description: String {
    let shown = self[0..<min(count, 64)]
    let more = count > 64 ? "… (\(count) bytes)" : ""
    if let text = shown.text, text.unicodeScalars.allSatisfy({ $0.value >= 32 && $0.value != 127 })
    {
      return "\"\(text)\"" + more
    }
    return "0x" + shown.hexadecimal + more
  }

  /// The bytes as lower-case hexadecimal, two digits per byte.
  package var hexadecimal: String { Encodings.hexadecimal(array) }
}

/// Appends big-endian integers and bytes to a growing array. A writer can be reused across event
/// loop iterations.
@frozen
@usableFromInline
package struct ByteWriter: Sendable {
  @usableFromInline package var bytes: [UInt8]

  @inlinable
  package init(capacity: Int = 0) {
    bytes = []
    bytes.reserveCapacity(capacity)
  }

  @inlinable package var count: Int { bytes.count }

  /// Removes all bytes and keeps the allocated memory.
  @inlinable package mutating func removeAll() { bytes.empty() }

  /// Returns the written bytes and resets the writer to empty.
  @inlinable
  package mutating func take() -> Bytes {
    let taken = Bytes(bytes)
    bytes = []
    return taken
  }

  @inlinable
  package mutating func append<T: FixedWidthInteger>(_ value: T) {
    switch MemoryLayout<T>.size {
    case 1: bytes.append(UInt8(truncatingIfNeeded: value))
    case 4: append(word: UInt32(truncatingIfNeeded: value))
    case 8: append(word: UInt64(truncatingIfNeeded: value))
    default: unsafe withUnsafeBytes(of: value.bigEndian) { unsafe append(raw: $0) }
    }
  }

  // These are not inlinable, because the optimizer produces slower code for them in large callers.
  @usableFromInline mutating func append(word: UInt32) {
    unsafe append(fixed: 4) { unsafe $0.storeBytes(of: word.bigEndian, as: UInt32.self) }
  }

  @usableFromInline mutating func append(word: UInt64) {
    unsafe append(fixed: 8) { unsafe $0.storeBytes(of: word.bigEndian, as: UInt64.self) }
  }

  @inlinable package mutating func append(_ value: Bool) { bytes.append(value ? 1 : 0) }

  /// Appends the bytes without a length prefix.
  @inlinable
  package mutating func append(raw: Bytes) {
    unsafe raw.withUnsafeBytes { unsafe append(raw: $0) }
  }

  @inlinable package mutating func append(raw: [UInt8]) { bytes.append(contentsOf: raw) }

  @usableFromInline
  package mutating func append(raw: UnsafeRawBufferPointer) {
    if raw.count >= 32 << 10 { makeRoom(forLarge: raw.count) }
    unsafe append(fixed: raw.count) { unsafe $0.copyMemory(from: raw) }
  }

  /// An array grows to just the size of a large value, so a checksum that follows would move it.
  @inline(never) private mutating func makeRoom(forLarge added: Int) {
    guard count + added > bytes.capacity else { return }
    bytes.reserveCapacity(max(2 * count, count + added) + 1024)
  }

  /// Appends `count` bytes that `fill` writes. Intended for headers with many fields.
  @inlinable
  package mutating func append(
    fixed count: Int, _ fill: (UnsafeMutableRawBufferPointer) -> Void
  ) {
    // An empty append would write to the storage that the empty arrays of all threads share.
    guard count > 0 else { return }
    bytes.append(addingCapacity: count) { added in
      unsafe added.withUnsafeMutableBufferPointer { buffer, filled in
        unsafe fill(UnsafeMutableRawBufferPointer(start: buffer.baseAddress, count: count))
        filled = count
      }
    }
  }

  /// Discards everything after the first `count` bytes.
  @inlinable
  package mutating func truncate(to count: Int) {
    precondition(count >= 0 && count <= bytes.count, "size \(count) is outside 0...\(bytes.count)")
    bytes.removeLast(bytes.count - count)
  }

  /// Appends a range of another writer's bytes.
  @inlinable
  package mutating func append(from other: ByteWriter, _ range: Range<Int>) {
    append(raw: Bytes(other.bytes)[range])
  }

  /// Appends a `u32` length, then the bytes.
  @inlinable
  package mutating func append(sized value: Bytes) {
    append(UInt32(value.count))
    append(raw: value)
  }

  /// Appends a `u16` length, then the bytes. `value` must not exceed 65,535 bytes.
  @inlinable
  package mutating func append(short value: Bytes) {
    append(UInt16(value.count))
    append(raw: value)
  }

  @inlinable package mutating func append(short text: String) { append(short: Bytes(text)) }

  /// Appends a u32 count, and then the elements.
  @inlinable
  package mutating func append<Element>(
    list: [Element], _ encode: (Element, inout ByteWriter) -> Void
  ) {
    append(UInt32(list.count))
    for element in list { encode(element, &self) }
  }

  /// Overwrites a previously written integer, such as a length or checksum that is known only at
  /// the end.
  @inlinable
  package mutating func overwrite<T: FixedWidthInteger>(_ value: T, at offset: Int) {
    let size = MemoryLayout<T>.size
    precondition(
      offset >= 0 && offset + size <= bytes.count,
      "cannot write \(size) bytes at offset \(offset): the buffer has \(bytes.count) bytes")
    unsafe bytes.withUnsafeMutableBytes { all in
      let target = unsafe UnsafeMutableRawBufferPointer(rebasing: all[offset..<offset + size])
      unsafe withUnsafeBytes(of: value.bigEndian) { unsafe target.copyMemory(from: $0) }
    }
  }

  /// Returns the XXH3-64 hash of the bytes from offset `start` to the end.
  @inlinable
  package func checksum(from start: Int) -> UInt64 {
    unsafe bytes.withUnsafeBytes {
      unsafe XXH3.hash(UnsafeRawBufferPointer(rebasing: $0[start...]))
    }
  }
}

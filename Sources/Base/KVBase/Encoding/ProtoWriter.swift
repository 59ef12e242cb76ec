/// Writes a protobuf message, for etcd's API and for trace exports. The `append` methods omit a
/// scalar that has its default value. The `write` methods keep it, as a list or a `oneof` requires.
@frozen @usableFromInline package struct ProtoWriter {
  @usableFromInline var output: ByteWriter

  @inlinable package init(capacity: Int = 64) { output = ByteWriter(capacity: capacity) }

  @inlinable package var bytes: [UInt8] { output.bytes }

  @inlinable package mutating func append(_ number: Int, _ value: UInt64) {
    if value != 0 { write(number, value) }
  }

  @inlinable package mutating func append(_ number: Int, _ value: Int64) {
    append(number, UInt64(bitPattern: value))
  }

  @inlinable package mutating func append(_ number: Int, _ value: Bool) {
    if value { write(number, 1) }
  }

  @inlinable package mutating func append(_ number: Int, _ value: Bytes) {
    if !value.isEmpty { write(number, value) }
  }

  /// Appends a nested message, even if it is empty.
  @inlinable package mutating func message<Failure>(
    _ number: Int, _ fields: (inout ProtoWriter) throws(Failure) -> Void
  ) throws(Failure) {
    varint(UInt64(number) << 3 | 2)
    var at = output.count
    output.bytes.append(0)
    try fields(&self)
    // Moving the message for a longer length costs less than computing every size in advance.
    var length = output.count - at - 1
    while length >= 0x80 {
      output.bytes.insert(UInt8(truncatingIfNeeded: length) | 0x80, at: at)
      at += 1
      length >>= 7
    }
    output.bytes[at] = UInt8(length)
  }

  @inlinable package mutating func write(_ number: Int, _ value: UInt64) {
    varint(UInt64(number) << 3)
    varint(value)
  }

  @inlinable package mutating func write(_ number: Int, _ value: Bytes) {
    varint(UInt64(number) << 3 | 2)
    varint(UInt64(value.count))
    output.append(raw: value)
  }

  package mutating func write(_ number: Int, fixed64 value: UInt64) {
    varint(UInt64(number) << 3 | 1)
    // `ByteWriter` writes big-endian integers, and this field is little-endian.
    output.append(value.byteSwapped)
  }

  @inlinable mutating func varint(_ value: UInt64) {
    var rest = value
    while rest >= 0x80 {
      output.bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
      rest >>= 7
    }
    output.bytes.append(UInt8(truncatingIfNeeded: rest))
  }
}

package import KVBase

/// Writes a protobuf message. The `append` methods omit a scalar that has its default value.
package struct ProtoWriter {
  private var output: ByteWriter

  package init(capacity: Int = 64) { output = ByteWriter(capacity: capacity) }

  package var bytes: [UInt8] { output.bytes }

  package mutating func append(_ number: Int, _ value: UInt64) {
    if value != 0 { write(number, value) }
  }

  package mutating func append(_ number: Int, _ value: Int64) {
    append(number, UInt64(bitPattern: value))
  }

  package mutating func append(_ number: Int, _ value: Bool) { if value { write(number, 1) } }

  package mutating func append(_ number: Int, _ value: Bytes) {
    guard !value.isEmpty else { return }
    varint(UInt64(number) << 3 | 2)
    varint(UInt64(value.count))
    output.append(raw: value)
  }

  /// Appends a nested message, even if it is empty.
  package mutating func message<Failure>(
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
      (at, length) = (at + 1, length >> 7)
    }
    output.bytes[at] = UInt8(length)
  }

  /// Writes an integer even if it is 0, as the element of a list requires.
  mutating func write(_ number: Int, _ value: UInt64) {
    varint(UInt64(number) << 3)
    varint(value)
  }

  private mutating func varint(_ value: UInt64) {
    var rest = value
    while rest >= 0x80 {
      output.bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
      rest >>= 7
    }
    output.bytes.append(UInt8(truncatingIfNeeded: rest))
  }
}

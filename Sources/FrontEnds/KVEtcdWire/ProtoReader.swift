package import KVBase
internal import KVWire

/// Reads the fields of one protobuf message in order. It never descends into a nested message, so
/// its callers bound the depth.
struct ProtoReader {
  enum Value {
    case integer(UInt64)
    /// The position of a string, a nested message or a packed list.
    case bytes(Range<Int>)
    /// A field of a fixed width or a group, neither of which etcd's API uses.
    case skipped(wireType: UInt64)

    var wireType: UInt64 {
      switch self {
      case .integer: 0
      case .bytes: 2
      case .skipped(let wireType): wireType
      }
    }
  }

  private static var groupStart: UInt64 { 3 }
  private static var groupEnd: UInt64 { 4 }

  private let source: Bytes
  private var at = 0

  init(_ source: Bytes) { self.source = source }

  var isAtEnd: Bool { at == source.count }

  mutating func next() throws(WireError) -> (number: Int, value: Value)? {
    guard !isAtEnd else { return nil }
    let tag = try varint()
    guard tag >= 8, tag <= UInt32.max else { throw .invalid("field number") }
    guard tag & 7 == Self.groupStart else { return (Int(tag >> 3), try value(ofType: tag & 7)) }
    var depth = 1
    while depth > 0 {
      switch try varint() & 7 {
      case Self.groupStart: depth += 1
      case Self.groupEnd: depth -= 1
      case let wireType: _ = try value(ofType: wireType)
      }
    }
    return (Int(tag >> 3), .skipped(wireType: Self.groupStart))
  }

  private mutating func value(ofType wireType: UInt64) throws(WireError) -> Value {
    switch wireType {
    case 0: return .integer(try varint())
    case 1: _ = try advance(by: 8)
    case 2: return .bytes(try advance(by: Int(clamping: try varint())))
    case 5: _ = try advance(by: 4)
    default: throw .unknownValue(what: "wire type", value: wireType)
    }
    return .skipped(wireType: wireType)
  }

  mutating func varint() throws(WireError) -> UInt64 {
    var value: UInt64 = 0
    var shift: UInt64 = 0
    while shift < 64, !isAtEnd {
      let byte = source[at]
      at += 1
      value |= UInt64(byte & 0x7F) << shift
      if byte < 0x80 { return value }
      shift += 7
    }
    throw .invalid("varint")
  }

  private mutating func advance(by count: Int) throws(WireError) -> Range<Int> {
    let rest = source.count - at
    guard count <= rest else { throw .truncated(needed: count, available: rest) }
    at += count
    return at - count..<at
  }
}

/// A well-formed protobuf message, with an index of its fields. It copies and allocates nothing.
///
/// The last occurrence of a field counts, and an absent field has its default value. `WireTypes`
/// has refused the fields of another wire type.
package struct ProtoMessage: Sendable {
  private let source: Bytes
  /// An integer, or the two 32-bit bounds of a field's bytes.
  private var values = InlineArray<16, UInt64>(repeating: 0)
  /// Has a bit for each slot with bytes.
  private var delimited: UInt16 = 0

  package init(_ source: Bytes) throws(EtcdError) {
    self.source = source
    var reader = ProtoReader(source)
    do {
      while let (number, value) = try reader.next() {
        guard number < 16 || number == 64 else { continue }
        let slot = Self.slot(number)
        switch value {
        case .integer(let integer):
          values[slot] = integer
          delimited &= ~(1 << slot)
        case .bytes(let range):
          values[slot] = UInt64(range.lowerBound) << 32 | UInt64(range.upperBound)
          delimited |= 1 << slot
        case .skipped: break
        }
      }
    } catch {
      throw .malformed(error)
    }
  }

  /// The only field number above 15 in etcd's requests is 64, and no field has the number 0.
  private static func slot(_ number: Int) -> Int { number & 15 }

  private func hasBytes(_ number: Int) -> Bool { delimited & (1 << Self.slot(number)) != 0 }

  package func integer(_ number: Int) -> Int64 {
    hasBytes(number) ? 0 : Int64(bitPattern: values[Self.slot(number)])
  }

  package func flag(_ number: Int) -> Bool { integer(number) != 0 }

  package func bytes(_ number: Int) -> Bytes {
    let bounds = values[Self.slot(number)]
    return hasBytes(number) ? source[Int(bounds >> 32)..<Int(bounds & 0xFFFF_FFFF)] : Bytes()
  }

  package func message(_ number: Int) throws(EtcdError) -> ProtoMessage? {
    hasBytes(number) ? try ProtoMessage(bytes(number)) : nil
  }

  /// Returns the first `limit` elements of a repeated field of messages.
  func list(_ number: Int, limit: Int) -> [Bytes] {
    var reader = ProtoReader(source)
    var found = [Bytes]()
    while found.count < limit, let field = try? reader.next() {
      if field.number == number, case .bytes(let range) = field.value {
        found.append(source[range])
      }
    }
    return found
  }

  /// Whether a repeated field of integers, which may be packed, contains `element`.
  func list(_ number: Int, contains element: UInt64) -> Bool {
    var reader = ProtoReader(source)
    while let field = try? reader.next() {
      guard field.number == number else { continue }
      switch field.value {
      case .integer(let value): if value == element { return true }
      case .bytes(let range):
        var packed = ProtoReader(source[range])
        while let value = try? packed.varint() { if value == element { return true } }
      case .skipped: break
      }
    }
    return false
  }
}

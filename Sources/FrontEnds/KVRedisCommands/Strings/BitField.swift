internal import KVBase

/// An operation on an integer of 1 to 64 bits inside a string.
struct BitField {
  enum Action: Equatable {
    case get
    case set(Int64)
    case add(Int64)
  }

  private enum Overflow: String { case wrap, sat, fail }

  var action = Action.get
  private var overflow = Overflow.wrap
  private var isSigned = false
  private var width = 1
  private var offset = 0

  /// Valkey's limit. Reading beyond the end of a string gives zeros.
  private static var offsetLimit: Int64 { 1 << 32 }

  init(bitAt text: Bytes) throws(CommandError) { offset = try Self.offset(text, unit: 1) }

  private init(type: Bytes, offset text: Bytes) throws(CommandError) {
    isSigned = type.hasPrefix("i")
    guard isSigned || type.hasPrefix("u"), let bits = try? type[1..<type.count].integer(),
      bits >= 1, bits <= (isSigned ? 64 : 63)
    else {
      throw CommandError(
        "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but"
          + " i64 is.")
    }
    width = Int(bits)
    let isIndex = text.hasPrefix("#")
    offset = try Self.offset(text[(isIndex ? 1 : 0)..<text.count], unit: isIndex ? bits : 1)
  }

  /// Parses the subcommands of `BITFIELD`.
  static func parse(_ arguments: ArraySlice<Bytes>) throws(CommandError) -> [Self] {
    var rest = arguments
    var overflow = Overflow.wrap
    var fields = [Self]()
    while let name = rest.popFirst()?.keyword {
      switch name {
      case "overflow" where !rest.isEmpty:
        guard let mode = Overflow(rawValue: rest.removeFirst().keyword) else {
          throw CommandError("ERR Invalid OVERFLOW type specified")
        }
        overflow = mode
      case "get" where rest.count >= 2, "set" where rest.count >= 3,
        "incrby" where rest.count >= 3:
        var field = try Self(type: rest.removeFirst(), offset: rest.removeFirst())
        field.overflow = overflow
        if name != "get" {
          let number = try rest.removeFirst().integer()
          field.action = name == "set" ? .set(number) : .add(number)
        }
        fields.append(field)
      default: throw .syntax
      }
    }
    return fields
  }

  private static func offset(_ text: Bytes, unit: Int64) throws(CommandError) -> Int {
    guard let number = try? text.integer(), number >= 0, number <= (offsetLimit - 1) / unit else {
      throw CommandError("ERR bit offset is not an integer or out of range")
    }
    return Int(number * unit)
  }

  /// The length of the shortest string that contains the field.
  var endByte: Int { (offset + width + 7) / 8 }

  func read(_ value: Bytes) -> Int64 {
    var window: Int128 = 0
    for index in offset / 8..<endByte {
      window = window << 8 | Int128(index < value.count ? value[index] : 0)
    }
    return wrapped(window >> (8 * endByte - offset - width))
  }

  func write(_ number: Int64, to bytes: inout [UInt8]) {
    let mask: Int128 = 1 << width - 1
    for index in offset / 8..<endByte {
      let shift = offset + width - 8 * (index + 1)
      bytes[index] &= ~UInt8(truncatingIfNeeded: mask >> shift)
      bytes[index] |= UInt8(truncatingIfNeeded: (Int128(number) & mask) >> shift)
    }
  }

  /// The field's value after the action, or `nil` if the action fails with an overflow.
  func result(from old: Int64) -> Int64? {
    let exact: Int128 =
      switch action {
      case .get: Int128(old)
      // For an unsigned field, Valkey reads a negative number as a very large one.
      case .set(let number): isSigned ? Int128(number) : Int128(UInt64(truncatingIfNeeded: number))
      case .add(let amount): Int128(old) + Int128(amount)
      }
    let highest: Int128 = 1 << (isSigned ? width - 1 : width) - 1
    let clamped = min(highest, max(isSigned ? -highest - 1 : 0, exact))
    switch overflow {
    case .wrap: return wrapped(exact)
    case .sat: return Int64(clamped)
    case .fail: return clamped == exact ? Int64(exact) : nil
    }
  }

  private func wrapped(_ number: Int128) -> Int64 {
    let high = Int64(truncatingIfNeeded: number) << (64 - width)
    return isSigned ? high >> (64 - width) : Int64(UInt64(bitPattern: high) >> (64 - width))
  }
}

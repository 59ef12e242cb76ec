internal import KVBase
internal import KVCommand
internal import KVRESP

/// The commands that treat a string as an array of bits. Bit 0 is the first byte's highest bit.
enum BitCommands {
  static let specs: [CommandSpec] = [
    CommandSpec("bitcount", arity: -2, flags: "readonly", keys: (1, 1, 1), body: count),
    CommandSpec("bitfield", arity: -2, flags: "write denyoom", keys: (1, 1, 1), body: fields),
    CommandSpec("bitfield_ro", arity: -2, flags: "readonly fast", keys: (1, 1, 1), body: fields),
    CommandSpec("bitop", arity: -4, flags: "write denyoom", keys: (2, -1, 1), body: combine),
    CommandSpec("bitpos", arity: -3, flags: "readonly", keys: (1, 1, 1), body: position),
    CommandSpec("getbit", arity: 3, flags: "readonly fast", keys: (1, 1, 1), body: get),
    CommandSpec("setbit", arity: 4, flags: "write denyoom", keys: (1, 1, 1), body: set),
  ]

  /// The work of one step of a loop over bytes.
  private static var byteWork: Int { 8 }

  private static func get(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let field = try BitField(bitAt: arguments[2])
    return .integer(field.read(try dataset.string(arguments[1])?.value ?? Bytes()))
  }

  private static func set(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    var field = try BitField(bitAt: arguments[2])
    guard arguments[3] == "0" || arguments[3] == "1" else {
      throw CommandError("ERR bit is not an integer or out of range")
    }
    field.action = .set(arguments[3] == "1" ? 1 : 0)
    return try run([field], on: arguments[1], dataset)[0]
  }

  private static func fields(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let fields = try BitField.parse(arguments[2...])
    guard arguments[0].keyword == "bitfield" || fields.allSatisfy({ $0.action == .get }) else {
      throw CommandError("ERR BITFIELD_RO only supports the GET subcommand")
    }
    return .array(try run(fields, on: arguments[1], dataset))
  }

  /// The string grows to hold every written field, even if the write fails with an overflow.
  private static func run(_ fields: [BitField], on key: Bytes, _ dataset: Dataset)
    throws(CommandError) -> [RESPValue]
  {
    var record = try dataset.string(key) ?? Record(version: .zero, value: Bytes())
    let length = fields.lazy.filter { $0.action != .get }.map(\.endByte).max() ?? 0
    guard length <= Limits.valueBytes else { throw .valueSize }
    try dataset.charge(1024 * fields.count + max(length, record.value.count))
    var bytes = record.value.array
    var isChanged = length > bytes.count
    bytes += repeatElement(0, count: max(0, length - bytes.count))
    let replies = fields.map { field -> RESPValue in
      let old = field.read(Bytes(bytes))
      guard let new = field.result(from: old) else { return .null }
      if new != old {
        field.write(new, to: &bytes)
        isChanged = true
      }
      if case .set = field.action { return .integer(old) }
      return .integer(new)
    }
    record.value = Bytes(bytes)
    if isChanged { try dataset.put(key, record) }
    return replies
  }

  private static func count(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let range = try BitRange(arguments[2...])
    let value = try dataset.string(arguments[1])?.value ?? Bytes()
    guard range.start >= 0 || range.end ?? -1 >= range.start, let bits = range.bits(in: value)
    else { return .count(0) }
    try dataset.charge(byteWork * bits.count / 8)
    var total = 0
    for index in bits.lowerBound / 8...bits.upperBound / 8 {
      total += (value[index] & mask(ofByte: index, in: bits)).nonzeroBitCount
    }
    return .count(total)
  }

  private static func position(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let bit = try arguments[2].integer()
    guard bit == 0 || bit == 1 else { throw CommandError("ERR The bit argument must be 1 or 0.") }
    let range = try BitRange(arguments[3...])
    guard let value = try dataset.string(arguments[1])?.value else { return .integer(-bit) }
    guard let bits = range.bits(in: value) else { return .integer(-1) }
    try dataset.charge(byteWork * bits.count / 8)
    for index in bits.lowerBound / 8...bits.upperBound / 8 {
      let matches = (bit == 1 ? value[index] : ~value[index]) & mask(ofByte: index, in: bits)
      if matches != 0 { return .count(8 * index + matches.leadingZeroBitCount) }
    }
    // Without an end, the string counts as padded with zeros.
    return .count(bit == 0 && range.end == nil ? bits.upperBound + 1 : -1)
  }

  private static func mask(ofByte index: Int, in bits: ClosedRange<Int>) -> UInt8 {
    (0xFF >> max(0, bits.lowerBound - 8 * index))
      & (0xFF << max(0, 8 * index + 7 - bits.upperBound))
  }

  private static func combine(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    enum Operation: String { case and, or, xor, not }
    guard let operation = Operation(rawValue: arguments[1].keyword) else { throw .syntax }
    guard operation != .not || arguments.count == 4 else {
      throw CommandError("ERR BITOP NOT must be called with a single source key.")
    }
    var result: [UInt8] = []
    for source in 3..<arguments.count {
      let value = try dataset.string(arguments[source])?.value ?? Bytes()
      result += repeatElement(0, count: max(0, value.count - result.count))
      try dataset.charge(byteWork * result.count)
      for index in result.indices {
        let byte = index < value.count ? value[index] : 0
        switch operation {
        case .and where source > 3: result[index] &= byte
        case .and, .or: result[index] |= byte
        case .xor: result[index] ^= byte
        case .not: result[index] = ~byte
        }
      }
    }
    if result.isEmpty {
      try dataset.delete(arguments[2])
    } else {
      try dataset.put(arguments[2], Record(version: .zero, value: Bytes(result)))
    }
    return .count(result.count)
  }
}

/// The optional start, end and unit of `BITCOUNT` and `BITPOS`.
private struct BitRange {
  var start = 0
  var end: Int?
  private var unitBits = 8

  init(_ arguments: ArraySlice<Bytes>) throws(CommandError) {
    guard arguments.count <= 3 else { throw .syntax }
    if let first = arguments.first { start = Int(try first.integer()) }
    if let unit = arguments.dropFirst(2).first?.keyword {
      guard unit == "bit" || unit == "byte" else { throw .syntax }
      unitBits = unit == "bit" ? 1 : 8
    }
    if let second = arguments.dropFirst().first { end = Int(try second.integer()) }
  }

  /// A negative position counts from the end, and stops at the first unit.
  func bits(in value: Bytes) -> ClosedRange<Int>? {
    let units = 8 * value.count / unitBits
    let end = end ?? -1
    let first = start < 0 ? max(0, units + start) : start
    let last = min(units - 1, end < 0 ? max(0, units + end) : end)
    return first <= last ? first * unitBits...(last + 1) * unitBits - 1 : nil
  }
}

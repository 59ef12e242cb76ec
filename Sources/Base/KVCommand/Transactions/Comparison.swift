package import KVBase

/// A condition of a transaction, which compares a record with a constant.
package struct Comparison: Hashable, Sendable {
  package enum Relation: UInt8, Sendable, CaseIterable {
    case equal = 1
    case notEqual, less, lessOrEqual, greater, greaterOrEqual

    func holds<Value: Comparable>(_ left: Value, _ right: Value) -> Bool {
      switch self {
      case .equal: left == right
      case .notEqual: left != right
      case .less: left < right
      case .lessOrEqual: left <= right
      case .greater: left > right
      case .greaterOrEqual: left >= right
      }
    }
  }

  package enum Operand: Hashable, Sendable {
    /// An absent record has version 0.
    case version(LogIndex)
    /// Values are ordered bytewise. For an absent record, only `notEqual` holds.
    case value(Bytes)
    /// An absent record counts as 0. For a value that is not an integer, only `notEqual` holds.
    case number(Int64)
  }

  package var key: Bytes
  package var relation: Relation
  package var operand: Operand

  package init(_ key: Bytes, _ relation: Relation, _ operand: Operand) {
    self.key = key
    self.relation = relation
    self.operand = operand
  }

  package func holds(for record: Record?) -> Bool {
    switch operand {
    case .version(let version): return relation.holds(record?.version ?? .zero, version)
    case .value(let value):
      return record.map { relation.holds($0.value, value) } ?? (relation == .notEqual)
    case .number(let number):
      let current = record.map { DecimalText.parse($0.value) } ?? 0
      return current.map { relation.holds($0, number) } ?? (relation == .notEqual)
    }
  }

  /// Encoding: key (u16 length, bytes), u8 relation, u8 kind of operand, and the operand: 1 with a
  /// u64 version, 2 with a value (u32 length, bytes), or 3 with an i64.
  func encode(into writer: inout ByteWriter) {
    writer.append(short: key)
    writer.append(relation.rawValue)
    switch operand {
    case .version(let version):
      writer.append(UInt8(1))
      writer.append(version.rawValue)
    case .value(let value):
      writer.append(UInt8(2))
      writer.append(sized: value)
    case .number(let number):
      writer.append(UInt8(3))
      writer.append(number)
    }
  }

  init(from reader: inout ByteReader) throws(WireError) {
    key = try reader.readKey()
    let relation: Relation = try reader.readCase(what: "relation")
    self.relation = relation
    switch try reader.read(UInt8.self) {
    case 1: operand = .version(LogIndex(try reader.read(UInt64.self)))
    case 2: operand = .value(try reader.readSized(limit: Limits.valueBytes, what: "value"))
    case 3: operand = .number(try reader.read(Int64.self))
    case let kind: throw .unknownValue(what: "operand", value: UInt64(kind))
    }
  }
}

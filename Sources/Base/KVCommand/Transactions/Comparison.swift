package import KVBase

/// A condition of a transaction, which compares a record with a constant.
package struct Comparison: Hashable, Sendable {
  package enum Relation: UInt8, Sendable, CaseIterable {
    case equal = 1
    case notEqual, less, lessOrEqual, greater, greaterOrEqual

    package var isOrdering: Bool { self != .equal && self != .notEqual }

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
    /// The value is read as a `DecimalNumber`. An absent record counts as 0.
    case number(Int64)
    /// The text of a `DecimalNumber`. For an absent record, only `notEqual` holds. Requires
    /// `ClusterVersion.sixth`.
    case decimal(Bytes)
  }

  package var key: Bytes
  package var relation: Relation
  package var operand: Operand

  package init(_ key: Bytes, _ relation: Relation, _ operand: Operand) {
    self.key = key
    self.relation = relation
    self.operand = operand
  }

  /// Returns `nil` if the comparison orders numbers and the value is not a number, because neither
  /// branch would be right. `rules` is the group's version.
  package func holds(for record: Record?, rules: ClusterVersion) -> Bool? {
    switch operand {
    case .version(let version): return relation.holds(record?.version ?? .zero, version)
    case .value(let value):
      return record.map { relation.holds($0.value, value) } ?? (relation == .notEqual)
    case .number(let number):
      guard let value: Bytes = record?.value else { return relation.holds(0, number) }
      if let counter: Int64 = DecimalText.parse(value) { return relation.holds(counter, number) }
      // Below version 6, only `notEqual` holds for a value that is not a counter.
      guard rules >= .sixth else { return relation == .notEqual }
      return holds(between: value, and: DecimalText.bytes(number))
    case .decimal(let number):
      guard let value: Bytes = record?.value else { return relation == .notEqual }
      return holds(between: value, and: number)
    }
  }

  private func holds(between value: Bytes, and number: Bytes) -> Bool? {
    guard let left = DecimalNumber(value), let right = DecimalNumber(number) else {
      return relation.isOrdering ? nil : relation == .notEqual
    }
    return relation.holds(left, right)
  }

  /// Encoding: key (u16 length, bytes), u8 relation, u8 kind of operand, and the operand: 1 with a
  /// u64 version, 2 with a value (u32 length, bytes), 3 with an i64, or 4 with a decimal number
  /// (u32 length, text).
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
    case .decimal(let number):
      writer.append(UInt8(4))
      writer.append(sized: number)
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
    case 4:
      let number: Bytes = try reader.readSized(limit: Limits.valueBytes, what: "number")
      guard DecimalNumber(number) != nil else { throw .invalid("number of a comparison") }
      operand = .decimal(number)
    case let kind: throw .unknownValue(what: "operand", value: UInt64(kind))
    }
  }
}

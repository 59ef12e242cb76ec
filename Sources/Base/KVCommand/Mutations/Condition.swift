package import KVBase

/// The precondition of a put or a delete. It is evaluated when the log entry is applied.
package enum Condition: Hashable, Sendable {
  case always
  case ifAbsent
  case ifPresent
  /// The record has the given version.
  case ifVersion(LogIndex)
  /// The record has the given value.
  case ifValue(Bytes)

  var isAlways: Bool {
    if case .always = self { true } else { false }
  }

  /// Evaluates the condition against the current record. An absent record has version 0.
  package func holds(for current: Record?) -> Bool {
    switch self {
    case .always: true
    case .ifAbsent: current == nil
    case .ifPresent: current != nil
    case .ifVersion(let version):
      if let current { current.version == version } else { version == .zero }
    case .ifValue(let value): current?.value == value
    }
  }

  /// A message that explains why the condition is invalid, or `nil` if it is valid.
  var problem: String? {
    guard case .ifValue(let expected) = self else { return nil }
    return Record.problem(withValue: expected)
  }

  /// Encoding: u8 kind. `ifVersion` adds a u64 version, and `ifValue` adds the value (u32 length,
  /// bytes).
  package func encode(into writer: inout ByteWriter) {
    switch self {
    case .always: writer.append(UInt8(0))
    case .ifAbsent: writer.append(UInt8(1))
    case .ifPresent: writer.append(UInt8(2))
    case .ifVersion(let version):
      writer.append(UInt8(3))
      writer.append(version.rawValue)
    case .ifValue(let value):
      writer.append(UInt8(4))
      writer.append(sized: value)
    }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let kind = try reader.read(UInt8.self)
    switch kind {
    case 0: self = .always
    case 1: self = .ifAbsent
    case 2: self = .ifPresent
    case 3: self = .ifVersion(LogIndex(try reader.read(UInt64.self)))
    case 4: self = .ifValue(try reader.readSized(limit: Limits.valueBytes, what: "expected value"))
    default: throw .unknownValue(what: "condition", value: UInt64(kind))
    }
  }
}

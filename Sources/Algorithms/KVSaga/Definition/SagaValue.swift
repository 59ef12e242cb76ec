package import KVBase
internal import KVCommand

/// A value that is computed at run time by concatenating literal bytes and the results of earlier
/// steps.
package struct SagaValue: Hashable, Sendable {
  package enum Field: UInt8, Sendable, CaseIterable {
    case version = 1
    case sum = 2
    case length = 3
    case existed = 4

    /// The field's name as written in a definition.
    package var name: String { "\(self)" }
  }

  package enum Piece: Hashable, Sendable {
    case bytes(Bytes)
    case answer(step: Int, Field)
    /// A field of the result of a task or a signal. It `isEscaped` if it is within a JSON string.
    case field(step: Int, name: Bytes, isEscaped: Bool)
  }

  package var pieces: [Piece]

  package init(_ pieces: [Piece]) { self.pieces = pieces }

  /// The steps whose results the value uses.
  package var sources: [Int] {
    pieces.compactMap {
      switch $0 {
      case .bytes: nil
      case .answer(let step, _), .field(let step, _, _): step
      }
    }
  }

  /// Computes the value from `results`, which is indexed by step. Returns `nil` if a referenced
  /// result is not available.
  func resolved(_ results: [CommandResult?]) -> Bytes? {
    var writer = ByteWriter()
    for piece in pieces {
      switch piece {
      case .bytes(let bytes): writer.append(raw: bytes)
      case .answer(let step, let field):
        guard step < results.count, let text = results[step]?.text(of: field) else { return nil }
        writer.append(raw: Bytes(text))
      case .field(let step, let name, let isEscaped):
        guard step < results.count, case .reported(let encoded)? = results[step],
          let text: Bytes = (try? StepResult(decoding: encoded))?[name]
        else { return nil }
        writer.append(raw: isEscaped ? Bytes(SagaTemplate.escaped(text.string)) : text)
        guard writer.count <= SagaLimits.computedValueBytes else { return nil }
      }
    }
    return writer.take()
  }
}

extension CommandResult {
  fileprivate func text(of field: SagaValue.Field) -> String? {
    switch (field, self) {
    case (.version, _):
      guard case .effective(let version) = conclusion else { return nil }
      return "\(version.rawValue)"
    case (.sum, .added(let sum, _)): return "\(sum)"
    case (.length, .appended(let length, _)): return "\(length)"
    case (.existed, .deleted(let existed, _)): return "\(existed)"
    default: return nil
    }
  }
}

extension SagaOperation {
  /// Returns the operation with the results of earlier steps substituted, or `nil` if that does not
  /// produce a valid mutation.
  func resolved(_ results: [CommandResult?]) -> SagaOperation? {
    guard let value else { return self }
    guard let bytes = value.resolved(results) else { return nil }
    var operation = self
    operation.value = nil
    switch mutation {
    case .put(var put):
      guard outside == nil || bytes.count <= Limits.taskDataBytes else { return nil }
      put.value = bytes
      operation.mutation = .put(put)
    case .append(var append):
      append.suffix = bytes
      operation.mutation = .append(append)
    case .add(var add):
      guard let delta = Self.delta(bytes) else { return nil }
      // The compensation could not negate this number.
      for case .field in value.pieces where delta == .min { return nil }
      add.delta = delta
      operation.mutation = .add(add)
    case .delete: return nil
    }
    return operation.mutation.problem == nil ? operation : nil
  }
}

extension SagaOperation {
  /// Parses a delta. Accepts `-0` and a double minus sign, which `-${step.sum}` produces if the sum
  /// is zero or negative.
  static func delta(_ text: Bytes) -> Int64? {
    if text == "-0" { return 0 }
    return DecimalText.parse(text.hasPrefix("--") ? text[2..<text.count] : text)
  }

  /// Approximate memory used by the operation, including its key and values, in bytes.
  var bytes: Int {
    var bytes = 64 + key.count + (context?.count ?? 0)
    switch mutation {
    case .put(let put):
      bytes += put.value.count
      if case .ifValue(let expected) = put.condition { bytes += expected.count }
    case .append(let append): bytes += append.suffix.count
    case .add, .delete: break
    }
    return bytes + (value?.pieces.reduce(0) { $0 + $1.bytes } ?? 0)
  }

  /// A copy that keeps the key and the kind of mutation but drops the values.
  var withoutValues: SagaOperation {
    var operation = self
    operation.value = nil
    operation.compensation = .inverse
    operation.context = context.map { _ in Bytes() }
    switch mutation {
    case .put(let put):
      // Keep the `ifAbsent` condition, so that the reason for a rejection can still be reported.
      let isNew = put.condition == .ifAbsent
      operation.mutation = .put(value: Bytes(), condition: isNew ? .ifAbsent : .always)
    case .append: operation.mutation = .append(suffix: Bytes())
    case .add, .delete: break
    }
    return operation
  }
}

extension SagaValue.Piece {
  fileprivate var bytes: Int { if case .bytes(let bytes) = self { bytes.count } else { 2 } }
}

extension SagaValue {
  /// Maximum number of parts (literal strings and step results) in one value.
  static let maximumPieces = 64

  /// Encoding: u8 count of parts, then the parts. A literal is u8 1 and its length-prefixed bytes.
  /// A step result is u8 2, the u8 step and the u8 field. A field of a task or a signal is u8 3,
  /// or 4 if it is escaped, the u8 step and its name (short string).
  func encode(into writer: inout ByteWriter) {
    writer.append(UInt8(pieces.count))
    for piece in pieces {
      switch piece {
      case .bytes(let bytes):
        writer.append(UInt8(1))
        writer.append(sized: bytes)
      case .answer(let step, let field):
        writer.append(UInt8(2))
        writer.append(UInt8(step))
        writer.append(field.rawValue)
      case .field(let step, let name, let isEscaped):
        writer.append(UInt8(isEscaped ? 4 : 3))
        writer.append(UInt8(step))
        writer.append(short: name)
      }
    }
  }

  init(from reader: inout ByteReader) throws(WireError) {
    pieces = []
    for _ in 0..<(try reader.read(UInt8.self)) {
      let kind = try reader.read(UInt8.self)
      switch kind {
      case 1:
        pieces.append(.bytes(try reader.readSized(limit: Limits.sagaPlanBytes, what: "value")))
      case 2:
        let step = try reader.readStepNumber()
        let field: Field = try reader.readCase(what: "saga step result field")
        pieces.append(.answer(step: step, field))
      case 3, 4:
        let step: Int = try reader.readStepNumber()
        let name: Bytes = try reader.readShort(limit: SagaQueue.nameBytes, what: "field name")
        pieces.append(.field(step: step, name: name, isEscaped: kind == 4))
      default: throw .unknownValue(what: "saga value piece kind", value: UInt64(kind))
      }
    }
  }
}

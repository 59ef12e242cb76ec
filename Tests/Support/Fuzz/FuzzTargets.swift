import KVBase

/// One decoder under test, which runs on arbitrary bytes. A trap is a finding, and so is a decoded
/// value that does not survive encoding and decoding.
struct FuzzTarget: Sendable {
  let name: String
  /// Valid inputs to start from.
  let seeds: @Sendable () -> [[UInt8]]
  /// Returns whether the input was well-formed.
  let run: @Sendable (Bytes) -> Bool

  /// A target for a type whose values can have several encodings. A decoded value must be equal
  /// after it is encoded and decoded again.
  static func lenient<Value: Sendable>(
    _ name: String, samples: @escaping @Sendable () -> [Value],
    decode: @escaping @Sendable (Bytes) throws(WireError) -> Value,
    encode: @escaping @Sendable (Value, inout ByteWriter) -> Void
  ) -> FuzzTarget {
    FuzzTarget(
      name: name,
      seeds: { samples().map { encoded($0, by: encode) } },
      run: { bytes in
        guard let value = try? decode(bytes) else { return false }
        let once = encoded(value, by: encode)
        guard let again = try? decode(Bytes(once)) else {
          fatalError("\(name): \(value) does not decode from its own bytes")
        }
        require(encoded(again, by: encode) == once, "\(name): \(value) became \(again)")
        return true
      })
  }

  static func encoded<Value>(
    _ value: Value, by encode: (Value, inout ByteWriter) -> Void
  ) -> [UInt8] {
    var writer = ByteWriter()
    encode(value, &writer)
    return writer.bytes
  }

  /// A target for a type whose values each have exactly one encoding. `isNormalized` names the
  /// exceptions, whose encoding may differ from the input but must decode to an equal value.
  static func value<Value: Equatable & Sendable>(
    _ name: String, samples: @escaping @Sendable () -> [Value],
    decode: @escaping @Sendable (inout ByteReader) throws(WireError) -> Value,
    encode: @escaping @Sendable (Value, inout ByteWriter) -> Void,
    isNormalized: @escaping @Sendable (Value) -> Bool = { _ in false }
  ) -> FuzzTarget {
    FuzzTarget(
      name: name,
      seeds: { samples().map { encoded($0, by: encode) } },
      run: { bytes in
        var reader = ByteReader(bytes)
        guard let value = try? decode(&reader) else { return false }
        let consumed = bytes[0..<reader.offset]
        let once = Bytes(encoded(value, by: encode))
        reader = ByteReader(once)
        require(
          once == consumed || isNormalized(value) && (try? decode(&reader)) == value,
          "\(name): \(consumed.hexadecimal) became \(value)")
        return true
      })
  }

  /// The first byte selects a target, which runs on the rest. One corpus thus serves all targets.
  static func runChosen(_ input: Bytes) {
    guard !input.isEmpty else { return }
    _ = all[Int(input[0]) % all.count].run(input[1..<input.count])
  }
}

/// Unlike `precondition`, this also prints the finding in an optimized build.
func require(
  _ condition: Bool, _ finding: @autoclosure () -> String, file: StaticString = #fileID,
  line: UInt = #line
) {
  if !condition { fatalError(finding(), file: file, line: line) }
}

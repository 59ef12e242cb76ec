package import KVBase
internal import KVCommandLine
internal import KVText

/// Finds the key of each row of an ordinary table, for the flag `--key`.
package struct RowKeys {
  let column: String
  private let prefix: Bytes
  /// The number of keys whose repetition is detected. Their hashes take up to 512 MiB. Further rows
  /// fail, unless `allowsLoss` is set.
  var maximumRemembered: Int = 25_000_000
  var allowsLoss: Bool = false
  /// The first line and the position of each key, by its hash.
  private var places: [UInt64: (line: UInt32, ordinal: UInt32)] = [:]

  package init(column: String, prefix: Bytes = Bytes()) {
    self.column = column
    self.prefix = prefix
  }

  /// Returns the positions of the key's column. Letter case matters only if a name matches exactly.
  func positions(in names: [String]) -> [Int] {
    let exact: [Int] = names.indices.filter { names[$0] == column }
    return exact.isEmpty
      ? names.indices.filter { names[$0].lowercased() == column.lowercased() } : exact
  }

  /// `source` is the row as a JSON object, and `ordinal` is that of an `ImportRecord`.
  mutating func key(of fields: [JSON.Member], source: [UInt8], line: Int, ordinal: Int?)
    throws(TextError) -> Bytes
  {
    var name: String { "\"\(column.escaped)\"" }
    let found: [Int] = positions(in: fields.map(\.name))
    guard found.count < 2 else { throw TextError("the field \(name) appears twice") }
    guard let field: JSON.Member = found.first.map({ fields[$0] }) else {
      throw TextError(
        "the key is missing: there is no field \(name) among \(Self.list(fields.map(\.name)))")
    }
    let text: String =
      switch field.value {
      case .text(let text): text
      case .integer, .unsigned, .number: RecordDecoder.text(ofField: [field.name], in: source)
      case .null: ""
      case .bool, .array, .object, .encoded:
        throw TextError("the key \(name) must be a string or a number")
      }
    guard !text.allSatisfy(\.isWhitespace) else {
      throw TextError("the key is missing: \(name) is empty")
    }
    let key = Bytes(prefix.array + text.utf8)
    let hash: UInt64 = XXH3.hash(key)
    if let first = places[hash] {
      let place: String = ImportRecord.place(
        line: Int(first.line), ordinal: ordinal.map { _ in Int(first.ordinal) })
      throw TextError(
        "the key \"\(Self.shown(text))\" repeats that of \(place), which a retry would replace")
    }
    if places.count < maximumRemembered {
      places[hash] = (UInt32(clamping: line), UInt32(clamping: ordinal ?? 0))
    } else if !allowsLoss {
      throw .loss(
        "a repeated key cannot be detected after \(Measure.grouped(maximumRemembered)) rows; split"
          + " the input", accepted: "let the last row for a key win")
    }
    return key
  }

  /// Lists column names for a message.
  static func list(_ names: [String]) -> String {
    let first: String = names.prefix(20).map { "\"\(shown($0))\"" }.joined(separator: ", ")
    return names.isEmpty ? "no fields" : first + (names.count > 20 ? " and others" : "")
  }

  /// Escapes and shortens a name or a key for a message.
  static func shown(_ text: String) -> String {
    Escaping.printable(text.utf8.prefix(40)) + (text.utf8.count > 40 ? "..." : "")
  }
}

internal import KVBase
package import KVText

/// The values of the flag `--format`.
package enum ImportFormat: String, CaseIterable, Sendable {
  case jsonl, json, etcd, consul, csv, tsv, env, object

  /// Returns the format of a JSON array or stream whose first record has these fields.
  static func of(firstRecord fields: [JSON.Member]) -> ImportFormat {
    let names = Set(fields.map(\.name))
    if names.isSuperset(of: ["key", "create_revision", "mod_revision"]) { return .etcd }
    let isConsul = names.subtracting(["namespace", "partition"]) == ["key", "flags", "value"]
    return isConsul ? .consul : .json
  }
}

extension TextError {
  /// The failure of input that cannot be stored as it was meant. `accepted` is the effect of
  /// `--allow-loss`.
  package static func loss(_ problem: String, accepted: String) -> TextError {
    TextError("\(problem), or use --allow-loss to \(accepted)")
  }

  static func encoding(of subject: String) -> TextError {
    TextError(
      "\(subject) has bytes that are not valid text; correct them, or name the file's encoding, as"
        + " with --encoding windows-1252")
  }
}

/// Converts the fields of records to keys and values. A record fails if a part of it would be lost.
struct RecordDecoder {
  var format: ImportFormat
  var allowsLoss: Bool = false
  private(set) var hasConsulResponse = false
  /// Whether the input is known to have a record with a value.
  var hasValues = false

  init(format: ImportFormat) { self.format = format }

  /// The fields that determine a record.
  private struct Known {
    var key, value, keyFlag, valueFlag, commonFlag, expiry: JSON?
    var isDeletion: Bool = false
    /// The names of the other fields that hold data.
    var others: [String] = []
  }

  /// Sets `key` as soon as it is known, so that the caller has it even if the record is invalid.
  /// `source` is the record as it is written. Returns `nil` for a deletion that may be skipped.
  mutating func decode(
    _ fields: [JSON.Member], source: [UInt8], key: inout Bytes?
  ) throws(TextError) -> ImportLine? {
    let known = try collect(normalized(fields))
    let common = try Self.flag("base64", known.commonFlag)
    let isKeyEncoded = try Self.flag("key_base64", known.keyFlag) || common || format == .etcd
    if known.value == nil, !known.others.isEmpty, !known.isDeletion, isPlainJSON {
      key = try? bytes("key", known.key, isBase64: isKeyEncoded)
      throw TextError("the field \"value\" is missing; to store each whole object, use --key FIELD")
    }
    let decodedKey = try bytes("key", known.key, isBase64: isKeyEncoded)
    key = decodedKey
    let isValueEncoded = try Self.flag("value_base64", known.valueFlag) || common || isForeign
    hasValues = hasValues || known.value != nil
    if isPlainJSON, !isValueEncoded { try refuseEncodedText(in: known) }
    if !allowsLoss, let loss: TextError = loss(in: known) { throw loss }
    if known.isDeletion { return nil }
    // etcd omits an empty value.
    var value = known.value ?? (format == .etcd ? .text("") : nil)
    switch value {
    case nil, .text: break
    case .null: throw TextError("the value is null; use \"\" for an empty value")
    default:
      if !isValueEncoded { value = .text(Self.text(ofField: ["value", "Value"], in: source)) }
    }
    return ImportLine(
      key: decodedKey, value: try bytes("value", value, isBase64: isValueEncoded),
      expiryMilliseconds: try Self.expiry(known.expiry))
  }

  private var isPlainJSON: Bool { format == .json || format == .jsonl }
  private var isForeign: Bool { format == .etcd || format == .consul }

  /// `--allow-loss` does not apply, because ignoring these fields would store base64 text.
  private func refuseEncodedText(in record: Known) throws(TextError) {
    let isFromEtcd: Bool = record.others.contains(
      where: ["create_revision", "mod_revision"].contains)
    guard isFromEtcd || record.others.contains("flags"),
      (try? bytes("value", record.value, isBase64: true)) != nil
    else { return }
    let remedy: String =
      isFromEtcd
      ? "if the records come from etcd, decode their base64 text with --format etcd"
      : "if the records come from Consul, decode their base64 text with --format consul"
    throw TextError(
      "\(RowKeys.list(record.others)) cannot be stored: \(remedy). Otherwise, remove such fields")
  }

  private func loss(in record: Known) -> TextError? {
    if record.isDeletion {
      return .loss("the record is a deletion; repeat it with 'kvctl del'", accepted: "skip it")
    }
    if format == .etcd, !hasValues {
      return .loss(
        "no record has a value; run etcdctl without --keys-only", accepted: "store empty values")
    }
    let names: [String] = record.others
    guard !names.isEmpty, record.value != nil || format == .etcd else { return nil }
    let remedy: String =
      if format == .etcd, names.contains("lease") {
        "the key would never expire; copy leases with 'kvctl etcd import'"
      } else if names.contains(where: { $0.lowercased() == "ttl" }) {
        "the key would never expire; give its expiry time as \"\(ImportLine.expiryName)\""
      } else if isPlainJSON, names == ["version"] {
        "if the records come from 'kvctl scan', which omits expiry times, use 'kvctl export'"
      } else if isForeign {
        "edit the input"
      } else {
        "store each whole record with --key NAME"
      }
    return .loss(
      "\(RowKeys.list(names)) cannot be stored: \(remedy)", accepted: "ignore such fields")
  }

  /// Returns the first of the named fields that a valid JSON record has, as it is written.
  static func text(ofField names: [String], in record: [UInt8]) -> String {
    let start = record.firstIndex(of: UInt8(ascii: "{")) ?? 0
    var cursor = JSONCursor(record, from: start, to: record.count, maximumDepth: 64)
    var ranges: [String: Range<Int>] = [:]
    try? cursor.object { (cursor) throws(JSONError) in
      let name = try cursor.name()
      let from = cursor.at
      try cursor.skipValue()
      ranges[name] = from..<cursor.at
    }
    let range: Range<Int> = names.lazy.compactMap { ranges[$0] }.first ?? 0..<0
    return String(decoding: withoutWhitespace(record[range]), as: UTF8.self)
  }

  /// Removes the whitespace between the tokens of valid JSON. Formatting the parsed value instead
  /// would change numbers such as `1.10`.
  static func withoutWhitespace(_ json: ArraySlice<UInt8>) -> [UInt8] {
    var isInString = false
    var isEscaped = false
    return json.filter { byte in
      if byte == .quote, !isEscaped { isInString.toggle() }
      isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
      return isInString || !byte.isWhitespace
    }
  }

  /// Renames the fields `Key` and `Value`, which PowerShell writes. Consul's HTTP API uses the same
  /// names for a base64 value, but its records have further fields.
  private mutating func normalized(_ fields: [JSON.Member]) throws(TextError) -> [JSON.Member] {
    func has(_ name: String) -> Bool { fields.contains { $0.name == name } }
    guard let key: JSON = fields.first(where: { $0.name == "Key" })?.value, !has("key") else {
      return fields
    }
    if format == .consul || format != .etcd && has("Flags") && has("ModifyIndex") {
      hasConsulResponse = true
      return [.init("value_base64", .bool(true))] + fields.compactMap { consulField($0) }
    }
    guard !isForeign, fields.allSatisfy({ ["Key", "Value", "value", "Name"].contains($0.name) })
    else {
      throw TextError(
        "the field \"key\" is missing; rename \"Key\" and \"Value\" to lowercase, or use --format"
          + " consul if the records come from Consul")
    }
    // An entry of a hash table repeats its key as `Name`.
    return fields.filter { $0.name != "Name" || $0.value != key }
      .map { $0.name == "Name" ? $0 : .init($0.name.lowercased(), $0.value) }
  }

  /// Translates a field of Consul's HTTP API, which writes an empty value as null.
  private func consulField(_ field: JSON.Member) -> JSON.Member? {
    switch field.name {
    case "Key": return .init("key", field.value)
    case "Value": return .init("value", field.value == .null ? .text("") : field.value)
    case "Flags" where field.value == .integer(0): break
    case "Namespace" where field.value == .text("default"): break
    case "Partition" where field.value == .text("default"): break
    case "CreateIndex", "ModifyIndex", "LockIndex": break
    default: return field
    }
    return nil
  }

  private func collect(_ fields: [JSON.Member]) throws(TextError) -> Known {
    var known = Known()
    for field in fields {
      func set(_ slot: inout JSON?) throws(TextError) {
        guard slot == nil else { throw TextError("the field \"\(field.name)\" appears twice") }
        slot = field.value
      }
      switch (field.name, format) {
      case ("key", _): try set(&known.key)
      case ("value", _): try set(&known.value)
      case ("key_base64", _): try set(&known.keyFlag)
      case ("value_base64", _): try set(&known.valueFlag)
      case ("base64", _): try set(&known.commonFlag)
      case (ImportLine.expiryName, _): try set(&known.expiry)
      // `kvnode export` writes this field for the operator who reviews its output.
      case ("written_at_ms", _): break
      case ("create_revision", .etcd), ("mod_revision", .etcd), ("version", .etcd): break
      case ("deleted", _) where field.value == .bool(true):
        known.isDeletion = !fields.contains { $0.name == "value" }
        known.others.append(field.name)
      case ("lease", .etcd), ("flags", .consul):
        if ![.integer(0), .text("0"), .null].contains(field.value) {
          known.others.append(field.name)
        }
      case ("namespace", .consul), ("partition", .consul):
        if ![.text("default"), .text(""), .null].contains(field.value) {
          known.others.append(field.name)
        }
      default: if ![.text(""), .null].contains(field.value) { known.others.append(field.name) }
      }
    }
    return known
  }

  private static func flag(_ name: String, _ json: JSON?) throws(TextError) -> Bool {
    switch json {
    case nil, .null: return false
    case .bool(let flag): return flag
    default: throw TextError("the field \"\(name)\" must be the boolean true or false")
    }
  }

  private func bytes(_ name: String, _ json: JSON?, isBase64: Bool) throws(TextError) -> Bytes {
    guard let json else { throw TextError("the field \"\(name)\" is missing") }
    guard case .text(let text) = json else {
      throw TextError("the field \"\(name)\" must be a string")
    }
    guard isBase64 else { return Bytes(text) }
    guard let bytes = Encodings.bytes(base64: text) else {
      let remedy = ", which the format \(format) requires; use --format json for plain text"
      throw TextError("the field \"\(name)\" is not valid base64" + (isForeign ? remedy : ""))
    }
    return Bytes(bytes)
  }

  private static func expiry(_ json: JSON?) throws(TextError) -> UInt64? {
    switch json {
    case nil, .null: return nil
    // In milliseconds, these times are before 1974, and the record would be left out as expired.
    case .integer(1_000_000_000..<100_000_000_000), .unsigned(1_000_000_000..<100_000_000_000):
      throw TextError(
        "the field \"\(ImportLine.expiryName)\" seems to count seconds instead of milliseconds")
    case .integer(let milliseconds) where milliseconds > 0: return UInt64(milliseconds)
    case .unsigned(let milliseconds) where milliseconds > 0: return milliseconds
    default:
      throw TextError(
        "the field \"\(ImportLine.expiryName)\" is not a time in milliseconds since 1970")
    }
  }
}

package import KVBase
package import KVText

/// The content of a valid record.
package struct ImportLine: Hashable, Sendable {
  /// The field with the expiry time, which is absolute, like that of Redis's RESTORE with ABSTTL.
  package static let expiryName = "expires_at_ms"

  package var key: Bytes
  package var value: Bytes
  /// Milliseconds since 1970, or `nil` if the value has no time to live.
  package var expiryMilliseconds: UInt64?
}

/// One record of an import, valid or not.
package struct ImportRecord: Sendable {
  var line: Int
  /// The record's position among all records, if the line alone does not identify it.
  var ordinal: Int?
  /// The record as it is written, or `nil` if it is too large to keep.
  package var text: [UInt8]?
  /// `nil` if not even the key is valid.
  package var key: Bytes?
  package var content: Result<ImportLine, TextError>

  package var valueBytes: Int { (try? content.get())?.value.count ?? 0 }
  package var place: String { Self.place(line: line, ordinal: ordinal) }

  static func place(line: Int, ordinal: Int?) -> String {
    "line \(line)" + (ordinal.map { ", record \($0)" } ?? "")
  }
}

/// The text around and between the records in a file of failed records.
package struct RecordFraming {
  package var prologue: [[UInt8]] = []
  package var separator: [UInt8] = []
  package var epilogue: [UInt8]?
}

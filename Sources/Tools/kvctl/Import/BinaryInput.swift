internal import KVBase
internal import KVImport
internal import KVText

/// Recognizes the binary files that users mistake for input, by their first bytes.
enum BinaryInput {
  /// The number of bytes that `check` needs.
  static let sampleBytes: Int = 64

  private struct Kind {
    var offset: Int = 0
    let magic: [UInt8]
    let name: String
    let remedy: String
  }

  /// The bytes that can end the first key of a text file.
  private static let separators: [UInt8] = TableSchema.delimiters + [UInt8(ascii: "=")]
  private static let saveSheet: String =
    "save its sheet as CSV in UTF-8, and import that with --key COLUMN"

  private static func compressed(_ magic: [UInt8], at offset: Int = 0, _ name: String, tool: String)
    -> Kind
  {
    Kind(
      offset: offset, magic: magic, name: name,
      remedy: "use '\(tool) FILE | kvctl import -' with the same flags")
  }

  private static let kinds: [Kind] = [
    Kind(magic: [0x50, 0x4B, 3, 4], name: "a workbook or another ZIP archive", remedy: saveSheet),
    Kind(magic: [0xD0, 0xCF, 0x11, 0xE0], name: "an Excel workbook", remedy: saveSheet),
    Kind(
      offset: 16, magic: [0xED, 0xDA, 0x0C, 0xED], name: "an etcd snapshot",
      remedy: "restore it with 'etcdutl snapshot restore', start etcd, and run"
        + " 'kvctl etcd import'"),
    Kind(
      magic: Array("REDIS0".utf8), name: "a Redis dump",
      remedy: "start redis-server with it, and run 'kvctl redis import'"),
    Kind(
      magic: Array("KVARCHIV".utf8), name: "a kvstore backup",
      remedy: "use 'kvctl backup restore', or 'kvctl export --from-backup FILE | kvctl import -'"),
    Kind(
      magic: Array("SQLite format 3".utf8), name: "an SQLite database",
      remedy: "write a table with 'sqlite3 -csv -header', and import that with --key COLUMN"),
    Kind(
      magic: Array("PAR1".utf8), name: "a Parquet file",
      remedy: "convert it to CSV or JSON Lines, and import that with --key COLUMN"),
    compressed([0x1F, 0x8B], "a gzip file", tool: "zcat"),
    compressed([0x28, 0xB5, 0x2F, 0xFD], "a Zstandard file", tool: "zstdcat"),
    compressed([0xFD, 0x37, 0x7A, 0x58, 0x5A], "an xz file", tool: "xzcat"),
    compressed(Array("1AY&SY".utf8), at: 4, "a bzip2 file", tool: "bzcat"),
  ]

  /// Throws if the undecoded bytes are the start of a binary file.
  static func check(_ start: [UInt8], name: String) throws(TextError) {
    // A key can start with the same letters, and a value can have control characters.
    func isBinary(_ bytes: ArraySlice<UInt8>) -> Bool {
      // The sample can end inside its last character.
      String(decoding: bytes, as: UTF8.self).unicodeScalars.dropLast().contains {
        $0 == "\u{FFFD}" || $0.value < 32 && !UInt8($0.value).isWhitespace
      }
    }
    let line: ArraySlice<UInt8> = start.prefix(sampleBytes).prefix { $0 != .lineFeed }
    let firstCell: ArraySlice<UInt8> = line.prefix { !separators.contains($0) }
    if let kind: Kind = kinds.first(where: { start.dropFirst($0.offset).starts(with: $0.magic) }),
      isBinary(start.prefix(firstCell.count + 1)) || kind.offset > 0
    {
      throw TextError("\(name) is \(kind.name), which cannot be imported; \(kind.remedy)")
    }
    guard !TextDecoder.hasMark(start) else { return }
    // UTF-16 has no three zero bytes in a row, and a crash leaves only zeros in a text file.
    let isText: Bool = String(validating: line, as: UTF8.self) != nil
    let hasSeparator: Bool = firstCell.count < line.count
    let part: ArraySlice<UInt8> = isText || hasSeparator ? line : start.prefix(sampleBytes)
    let hasZeros: Bool = part.indices.contains { part[$0...].starts(with: [0, 0, 0]) }
    if hasZeros, part.contains(where: { (1...8).contains($0) }), !(isText && hasSeparator) {
      throw TextError("\(name) is a binary file; convert its data to CSV or JSON Lines first")
    }
  }
}

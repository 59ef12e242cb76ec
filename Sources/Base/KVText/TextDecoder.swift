/// Input that is not text in a supported encoding, or a line that is malformed.
package struct TextError: Error, Hashable, Sendable, CustomStringConvertible {
  package var description: String
  package init(_ description: String) { self.description = description }
}

/// Converts a text file to UTF-8, one chunk at a time. Every text input passes through this type.
///
/// It removes a byte-order mark and converts UTF-16, which PowerShell and spreadsheets write. UTF-8
/// passes through unchanged and is not validated, so that a reader of records can reject one record
/// and continue. `text(of:)` validates a whole file.
package struct TextDecoder: Sendable {
  private enum Encoding: Sendable {
    case utf8
    case utf16(isBigEndian: Bool)
  }

  private var encoding: Encoding?
  /// The first bytes of the input while the encoding is unknown, or an incomplete UTF-16 character.
  private var pending: [UInt8] = []

  package init() {}

  /// Returns the UTF-8 bytes of the next chunk. `isLast` marks the end of the input.
  ///
  /// An unpaired UTF-16 surrogate becomes the byte 0xFF, which is never valid in UTF-8. It
  /// therefore fails where any other invalid text would.
  package mutating func decode(_ chunk: [UInt8], isLast: Bool) throws(TextError) -> [UInt8] {
    var bytes = pending.isEmpty ? chunk : pending + chunk
    pending = []
    if encoding == nil {
      guard bytes.count >= 4 || isLast else {
        pending = bytes
        return []
      }
      let (detected, markBytes) = try Self.detect(bytes)
      encoding = detected
      if markBytes > 0 { bytes.removeFirst(markBytes) }
    }
    guard case .utf16(let isBigEndian)? = encoding else { return bytes }
    return convert(bytes, isBigEndian: isBigEndian, isLast: isLast)
  }

  /// Decodes a whole file. Every line ending (CRLF, CR or LF) becomes LF.
  package static func text(of file: [UInt8]) throws(TextError) -> String {
    var decoder = TextDecoder()
    var bytes: [UInt8] = []
    var previous: UInt8 = 0
    for byte in try decoder.decode(file, isLast: true) {
      if byte != lineFeed || previous != carriageReturn {
        bytes.append(byte == carriageReturn ? lineFeed : byte)
      }
      previous = byte
    }
    if let text = String(validating: bytes, as: UTF8.self) { return text }
    let valid = bytes.split(separator: lineFeed, omittingEmptySubsequences: false)
      .prefix { String(validating: $0, as: UTF8.self) != nil }
    throw TextError("line \(valid.count + 1) is not valid UTF-8; save the file as UTF-8")
  }

  private static let lineFeed = UInt8(ascii: "\n")
  private static let carriageReturn = UInt8(ascii: "\r")

  private static func detect(_ bytes: [UInt8]) throws(TextError) -> (Encoding, markBytes: Int) {
    if bytes.starts(with: [0xFF, 0xFE, 0, 0]) || bytes.starts(with: [0, 0, 0xFE, 0xFF]) {
      throw TextError("the encoding UTF-32 is not supported; save the file as UTF-8")
    }
    if bytes.starts(with: [0x1F, 0x8B]) {
      throw TextError("the file is compressed with gzip; decompress it first")
    }
    if bytes.starts(with: [0xEF, 0xBB, 0xBF]) { return (.utf8, 3) }
    if bytes.starts(with: [0xFF, 0xFE]) { return (.utf16(isBigEndian: false), 2) }
    if bytes.starts(with: [0xFE, 0xFF]) { return (.utf16(isBigEndian: true), 2) }
    // Without a mark, two ASCII characters in UTF-16 are recognizable by their zero bytes.
    switch bytes.prefix(4).map({ $0 == 0 }) {
    case [false, true, false, true]: return (.utf16(isBigEndian: false), 0)
    case [true, false, true, false]: return (.utf16(isBigEndian: true), 0)
    default: return (.utf8, 0)
    }
  }

  private mutating func convert(_ bytes: [UInt8], isBigEndian: Bool, isLast: Bool) -> [UInt8] {
    func unit(_ at: Int) -> UInt32 {
      let first = UInt32(bytes[at])
      let second = UInt32(bytes[at + 1])
      return isBigEndian ? first << 8 | second : second << 8 | first
    }
    var out: [UInt8] = []
    out.reserveCapacity(bytes.count / 2)
    var at = 0
    while at + 2 <= bytes.count {
      var value = unit(at)
      if (0xD800..<0xDC00).contains(value) {
        guard at + 4 <= bytes.count else { break }
        if (0xDC00..<0xE000).contains(unit(at + 2)) {
          at += 2
          value = 0x10000 + (value - 0xD800) << 10 + (unit(at) - 0xDC00)
        }
      }
      at += 2
      if value < 0x80 {
        out.append(UInt8(value))
      } else if let scalar = Unicode.Scalar(value) {
        out += scalar.utf8
      } else {
        out.append(0xFF)
      }
    }
    if !isLast { pending = Array(bytes[at...]) } else if at < bytes.count { out.append(0xFF) }
    return out
  }
}

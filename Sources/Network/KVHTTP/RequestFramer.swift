internal import KVBase

/// Finds the end of one request in a connection's input, and checks the syntax of its head.
///
/// libmicrohttpd 0.9 skips some malformed headers, which would drop a condition or the body. The
/// library therefore gets only bytes that have passed this check, and none of the next request.
struct RequestFramer {
  struct Malformed: Error { let message: String }

  private enum Place: Equatable {
    /// Before the request line, which empty lines may precede.
    case start
    case requestLine
    case name
    case value
    case body(remaining: Int)
    case chunkStart
    case chunkSize(Int, isComplete: Bool)
    case chunkData(remaining: Int)
    case chunkEnd
    case trailer(isLineEmpty: Bool)
    case end
  }

  private static let contentLength = Array("content-length".utf8)
  private static let transferEncoding = Array("transfer-encoding".utf8)
  private static let nameSymbols = Array("-!#$%&'*+.^_`|~".utf8)
  /// Above every limit, and low enough that a further digit cannot overflow.
  private static let longestBody = 1 << 48

  private var place = Place.start
  private var previous: UInt8 = 0
  /// The last byte of the current line that is not a carriage return.
  private var last: UInt8 = 0
  /// The start of the current header's name, in lowercase.
  private var name: [UInt8] = []
  private var isLength = false
  private var length = 0
  private var isChunked = false
  private(set) var isPastHead = false

  /// The number of bytes that are known to belong to the body.
  var bodyBytesAhead: Int {
    switch place {
    case .body(let remaining), .chunkData(let remaining): remaining
    default: 0
    }
  }

  mutating func reset() {
    place = .start
    previous = 0
    length = 0
    isChunked = false
    isPastHead = false
  }

  /// Returns how many of the bytes belong to the request.
  mutating func scan(_ bytes: Bytes) throws(Malformed) -> Int {
    var at = 0
    while at < bytes.count, place != .end {
      let skipped = min(bodyBytesAhead, bytes.count - at)
      switch place {
      case .body(let remaining):
        place = skipped == remaining ? .end : .body(remaining: remaining - skipped)
      case .chunkData(let remaining):
        place = skipped == remaining ? .chunkEnd : .chunkData(remaining: remaining - skipped)
      default: try scanLine(bytes[at])
      }
      at += max(1, skipped)
    }
    return at
  }

  private mutating func scanLine(_ byte: UInt8) throws(Malformed) {
    guard byte != 0, previous != 0x0D || byte == 0x0A else {
      throw Malformed(message: "malformed request: a line has a NUL or a bare carriage return")
    }
    previous = byte
    guard byte != 0x0D else { return }
    guard !isPastHead else { return try scanChunkLine(byte) }
    guard byte != 0x0A else { return try endLine() }
    last = byte
    switch place {
    case .start: place = .requestLine
    case .name where byte == UInt8(ascii: ":") && !name.isEmpty:
      place = .value
      isLength = name == Self.contentLength
    case .name:
      // RFC 9110, section 5.6.2.
      let isLetter = (byte | 0x20) &- UInt8(ascii: "a") < 26
      guard isLetter || byte &- UInt8(ascii: "0") < 10 || Self.nameSymbols.contains(byte) else {
        throw Malformed(
          message: "malformed header: a name must be an ASCII token that starts its line and is"
            + " followed directly by ':'")
      }
      if name.count <= Self.transferEncoding.count { name.append(isLetter ? byte | 0x20 : byte) }
    case .value where isLength && byte &- UInt8(ascii: "0") < 10:
      length = min(10 * length + Int(byte & 0x0F), Self.longestBody)
    default: break
    }
  }

  private mutating func endLine() throws(Malformed) {
    defer { name.removeAll(keepingCapacity: true) }
    switch place {
    case .start: return
    case .name:
      guard name.isEmpty else { throw Malformed(message: "malformed header: it has no ':'") }
      isPastHead = true
      place = length > 0 ? .body(remaining: length) : .end
      if isChunked { place = .chunkStart }
      return
    case .value where name == Self.transferEncoding:
      // The library would wait for a body that ends with the connection.
      guard last > 0x20 else {
        throw Malformed(
          message: "malformed header: remove the space after Transfer-Encoding's value")
      }
      isChunked = true
    default: break
    }
    place = .name
  }

  /// The library checks the syntax of extensions and trailers.
  private mutating func scanChunkLine(_ byte: UInt8) throws(Malformed) {
    let digit = Encodings.hexDigit(byte).map { Int($0) }
    let malformed = Malformed(
      message: "malformed chunk: expected a line with its hexadecimal size, its data and a line end"
    )
    switch (place, byte == 0x0A) {
    case (.chunkStart, _):
      guard let digit else { throw malformed }
      place = .chunkSize(digit, isComplete: false)
    case (.chunkSize(let size, _), true):
      place = size == 0 ? .trailer(isLineEmpty: true) : .chunkData(remaining: size)
    case (.chunkSize(let size, isComplete: false), false):
      guard digit != nil || "; \t".utf8.contains(byte) else { throw malformed }
      let next = digit.map { min(16 * size + $0, Self.longestBody) }
      place = .chunkSize(next ?? size, isComplete: next == nil)
    case (.chunkEnd, true): place = .chunkStart
    case (.chunkEnd, false): throw malformed
    case (.trailer(isLineEmpty: true), true): place = .end
    case (.trailer, let isLineEnd): place = .trailer(isLineEmpty: isLineEnd)
    default: break
    }
  }
}

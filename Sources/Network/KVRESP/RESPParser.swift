package import KVBase

/// A violation of the protocol or of a limit. The rest of the stream cannot be interpreted.
package struct RESPError: Error, Equatable {
  package let reason: String
}

/// Splits a connection's byte stream into requests, each a non-empty list of arguments.
///
///     parser.feed(chunk)
///     while let arguments = try parser.next() { … }
///
/// A request is an array of bulk strings or an inline command, so nothing nests. An argument that
/// lies within one chunk is a slice of that chunk. Buffers grow only as bytes arrive, regardless of
/// the declared lengths, and the work is linear in the input however it is split.
package struct RESPParser: Sendable {
  /// May change between requests.
  package var limits: RESPLimits

  private var chunk = Bytes()
  private var offset = 0
  /// The start of a line or an argument that spans chunks.
  private var partial: [UInt8] = []
  private var arguments: [Bytes] = []
  private var argumentBytes = 0
  /// The number of arguments that the current array still lacks. It is 0 between requests.
  private var missingArguments = 0
  /// The declared length of the current argument, once its length line has been read.
  private var argumentLength: Int?
  private var failure: RESPError?

  package init(limits: RESPLimits = .standard) { self.limits = limits }

  /// Whether a request has started and is incomplete.
  package var isInsideRequest: Bool { missingArguments > 0 || !partial.isEmpty }

  /// An estimate of the memory that holds unread input and the incomplete request.
  package var bufferedBytes: Int {
    chunk.count - offset + partial.count + argumentBytes + arguments.count * Self.argumentOverhead
  }

  /// The memory that an argument needs in addition to its bytes.
  package static var argumentOverhead: Int { 64 }

  /// Supplies the next chunk. `next()` must have returned `nil` since the previous chunk.
  package mutating func feed(_ bytes: Bytes) {
    guard failure == nil else { return }
    precondition(
      offset == chunk.count,
      "RESP parser fed too early: read \(offset) of the previous \(chunk.count) bytes")
    chunk = bytes
    offset = 0
  }

  /// Returns the next request, or `nil` if more bytes are needed. An error is permanent.
  package mutating func next() throws(RESPError) -> [Bytes]? {
    if let failure { throw failure }
    do {
      if let request = try parse() { return request }
      chunk = Bytes()
      offset = 0
      return nil
    } catch {
      self = RESPParser(limits: limits)
      failure = error
      throw error
    }
  }

  private mutating func parse() throws(RESPError) -> [Bytes]? {
    while missingArguments == 0 {
      guard let type = firstByte else { return nil }
      if type == ASCII.asterisk {
        guard try startArray() else { return nil }
      } else {
        guard let line = try takeLine(limit: limits.inlineBytes, else: "too big inline request")
        else { return nil }
        let words = try InlineCommand.split(line, maximumCount: limits.arguments)
        if !words.isEmpty { return words }
      }
    }
    while missingArguments > 0 {
      guard let length = try takeArgumentLength(), let argument = try takeArgument(length: length)
      else { return nil }
      arguments.append(argument)
      argumentBytes += length
      argumentLength = nil
      missingArguments -= 1
    }
    let request = arguments
    arguments = []
    argumentBytes = 0
    return request
  }

  /// The first byte of the current line.
  private var firstByte: UInt8? { partial.first ?? (offset < chunk.count ? chunk[offset] : nil) }

  /// Returns `false` if more bytes are needed. As in Redis, an empty or null array is ignored.
  private mutating func startArray() throws(RESPError) -> Bool {
    guard let count = try takeLength(else: "invalid multibulk length") else { return false }
    guard count <= limits.arguments else {
      throw RESPError(
        reason: "invalid multibulk length: \(count) arguments, the limit is \(limits.arguments)")
    }
    missingArguments = max(count, 0)
    arguments.reserveCapacity(min(missingArguments, 16))
    return true
  }

  private mutating func takeArgumentLength() throws(RESPError) -> Int? {
    if let argumentLength { return argumentLength }
    guard let type = firstByte else { return nil }
    guard type == ASCII.dollar else {
      throw RESPError(reason: "expected '$', got '\(Unicode.Scalar(type))'")
    }
    guard let length = try takeLength(else: "invalid bulk length") else { return nil }
    guard length >= 0 else { throw RESPError(reason: "invalid bulk length") }
    guard length <= limits.requestBytes - argumentBytes else {
      throw RESPError(
        reason: "invalid bulk length: the request exceeds \(limits.requestBytes) bytes")
    }
    argumentLength = length
    return length
  }

  private mutating func takeArgument(length: Int) throws(RESPError) -> Bytes? {
    let end = offset + length + 2 - partial.count
    guard end <= chunk.count else {
      keep(upTo: chunk.count)
      return nil
    }
    let bytes = take(upTo: end)
    guard bytes[length] == ASCII.carriageReturn, bytes[length + 1] == ASCII.lineFeed else {
      throw RESPError(reason: "invalid CRLF in request")
    }
    return bytes[0..<length]
  }

  /// Reads a line that consists of a type byte and a decimal number.
  private mutating func takeLength(else reason: String) throws(RESPError) -> Int? {
    guard let line = try takeLine(limit: RESPLimits.lengthLineBytes, else: reason) else {
      return nil
    }
    let end = line.count - 2
    let isNegative = line[1] == ASCII.minus
    let start = isNegative ? 2 : 1
    // A number of 18 digits cannot overflow.
    guard start < end, end - start <= 18, line[end] == ASCII.carriageReturn,
      line[start] != ASCII.zero || end == 2
    else { throw RESPError(reason: reason) }
    var number = 0
    for index in start..<end {
      let digit = line[index] &- ASCII.zero
      guard digit < 10 else { throw RESPError(reason: reason) }
      number = number * 10 + Int(digit)
    }
    return isNegative ? -number : number
  }

  /// Returns the current line with its line feed.
  private mutating func takeLine(limit: Int, else reason: String) throws(RESPError) -> Bytes? {
    let end = min(chunk.count, offset + limit - partial.count)
    var index = offset
    while index < end {
      if chunk[index] == ASCII.lineFeed { return take(upTo: index + 1) }
      index += 1
    }
    guard partial.count + chunk.count - offset < limit else { throw RESPError(reason: reason) }
    keep(upTo: chunk.count)
    return nil
  }

  /// Returns `partial` followed by the chunk's bytes up to `end`.
  private mutating func take(upTo end: Int) -> Bytes {
    if partial.isEmpty {
      defer { offset = end }
      return chunk[offset..<end]
    }
    keep(upTo: end)
    defer { partial = [] }
    return Bytes(partial)
  }

  private mutating func keep(upTo end: Int) {
    let bytes = chunk[offset..<end]
    unsafe bytes.withUnsafeBytes { unsafe partial.append(contentsOf: $0) }
    offset = end
  }
}

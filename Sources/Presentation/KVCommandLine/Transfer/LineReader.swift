internal import Glibc
package import KVText

/// A failure to read or write a file.
package struct FileError: Error, Hashable, Sendable, CustomStringConvertible {
  package var description: String
  /// Whether the input exceeded a size limit.
  package private(set) var isTooLong = false

  init(_ what: String, _ path: String, _ number: Int32) {
    let reason = unsafe String(cString: strerror(number))
    description = "\(path) cannot be \(what): \(reason)"
  }

  init(_ path: String, _ error: TextError) { description = "\(path): \(error)" }

  init(tooLong description: String) {
    self.description = description
    isTooLong = true
  }
}

/// Reads a file or standard input line by line.
package struct LineReader: ~Copyable {
  private let descriptor: Int32
  private let path: String
  private var buffer: [UInt8] = []
  private var decoder: TextDecoder?
  /// The bytes that `peekUndecoded` has read.
  private var peeked: [UInt8] = []
  private var start = 0
  private var isAtEnd = false
  /// A terminal reports the end of its input only once.
  private var hasReadEnd: Bool = false
  /// The number of bytes read so far.
  package private(set) var bytesRead = 0
  /// The size of the file in bytes, or `nil` if the input is not a regular file.
  package let size: Int?

  /// Opens the file at `path`. The path `-` means standard input.
  ///
  /// - Parameter decoder: If it is given, the bytes pass through it.
  package init(path: String, decoder: TextDecoder? = nil) throws(FileError) {
    self.decoder = decoder
    self.path = path == "-" ? "standard input" : path
    if path == "-" {
      descriptor = STDIN_FILENO
    } else {
      let opened = unsafe open(path, O_RDONLY | O_CLOEXEC)
      guard opened >= 0 else { throw FileError("opened", path, errno) }
      descriptor = opened
    }
    var information = stat()
    let isFile =
      unsafe fstat(descriptor, &information) == 0 && information.st_mode & S_IFMT == S_IFREG
    size = isFile ? Int(information.st_size) : nil
  }

  deinit { if descriptor != STDIN_FILENO { close(descriptor) } }

  /// Whether `path` names the regular file that is being read.
  package func isSameFile(as path: String) -> Bool {
    var own = stat()
    var other = stat()
    guard size != nil, unsafe fstat(descriptor, &own) == 0, unsafe stat(path, &other) == 0 else {
      return false
    }
    return own.st_dev == other.st_dev && own.st_ino == other.st_ino
  }

  /// Returns the next line without its line ending, or `nil` at the end of the input. Throws if
  /// more than `limit` bytes are buffered without a line ending.
  package mutating func next(limit: Int) throws(FileError) -> [UInt8]? {
    var searched = start
    while true {
      if let end = buffer[searched...].firstIndex(of: 10) {
        var line = buffer[start..<end]
        if line.last == 13 { line.removeLast() }
        start = end + 1
        return Array(line)
      }
      if isAtEnd {
        guard start < buffer.count else { return nil }
        let line = Array(buffer[start...])
        start = buffer.count
        return line
      }
      guard buffer.count - start <= limit else {
        throw FileError(tooLong: "\(path) has a line longer than \(limit) bytes")
      }
      buffer.removeSubrange(..<start)
      searched = buffer.count
      start = 0
      try fill()
    }
  }

  /// Returns the next bytes regardless of line endings, or `nil` at the end of the input.
  package mutating func nextChunk() throws(FileError) -> [UInt8]? {
    while start == buffer.count, !isAtEnd { try fill() }
    defer {
      buffer = []
      start = 0
    }
    return start < buffer.count ? Array(buffer[start...]) : nil
  }

  package mutating func readAll(limit: Int) throws(FileError) -> [UInt8] {
    while !isAtEnd {
      guard buffer.count <= limit else {
        throw FileError(tooLong: "\(path) is longer than \(limit) bytes")
      }
      try fill()
    }
    return buffer
  }

  private static let readBytes = 256 << 10

  /// Returns the first bytes as they are stored. It waits for `count` bytes or a complete line.
  /// Call it before any other read.
  package mutating func peekUndecoded(count: Int) throws(FileError) -> [UInt8] {
    while peeked.count < count, !peeked.contains(10), !hasReadEnd { peeked += try readPiece() }
    return Array(peeked.prefix(count))
  }

  private mutating func fill() throws(FileError) {
    var piece: [UInt8] = []
    swap(&piece, &peeked)
    if piece.isEmpty, !hasReadEnd { piece = try readPiece() }
    isAtEnd = piece.isEmpty
    do {
      buffer += try decoder?.decode(piece, isLast: isAtEnd) ?? piece
    } catch {
      throw FileError(path, error)
    }
  }

  private mutating func readPiece() throws(FileError) -> [UInt8] {
    let chunk = Self.readBytes
    var count = 0
    var piece: [UInt8]
    repeat {
      let descriptor = self.descriptor
      piece = unsafe [UInt8](unsafeUninitializedCapacity: chunk) { target, initialized in
        count = unsafe read(descriptor, target.baseAddress, chunk)
        initialized = max(0, count)
      }
    } while count < 0 && errno == EINTR
    guard count >= 0 else { throw FileError("read", path, errno) }
    bytesRead += count
    hasReadEnd = count == 0
    return piece
  }
}

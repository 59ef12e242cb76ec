internal import Glibc

/// Terminal and process I/O for the tools. Data goes to standard output and everything else to
/// standard error.
package enum Console {
  /// Occupies the descriptors of standard streams that the process was started without. Otherwise
  /// the first files or sockets that it opens would receive its output. Every program must call
  /// this first. The streams still fail on use, because each is opened in the opposite direction.
  package static func reserveClosedStreams() {
    for descriptor in STDIN_FILENO...STDERR_FILENO where fcntl(descriptor, F_GETFD) < 0 {
      let direction = descriptor == STDIN_FILENO ? O_WRONLY : O_RDONLY
      if unsafe open("/dev/null", direction) != descriptor { ExitCode.other.exitImmediately() }
    }
  }

  /// Writes data to standard output. If the pipe is closed, the process ends quietly, as tools such
  /// as `head` expect. Its status is then 0 if SIGPIPE is ignored, which `EventLoop` arranges.
  package static func out(_ text: String) { write(Array(text.utf8), to: STDOUT_FILENO) }
  package static func out(_ bytes: [UInt8]) { write(bytes, to: STDOUT_FILENO) }
  /// Writes a line to standard error.
  package static func err(_ line: String) { write(Array("\(line)\n".utf8), to: STDERR_FILENO) }
  static func errRaw(_ text: String) { write(Array(text.utf8), to: STDERR_FILENO) }

  /// Writes an error message to standard error. The message is prefixed with the tool's name unless
  /// it already starts with that name.
  package static func reportError(_ tool: String, _ problem: String) {
    let text = errorText(tool, problem)
    err(isErrorTerminal ? TextLayout.wrapped(text, width: 80).joined(separator: "\n") : text)
  }

  static func errorText(_ tool: String, _ problem: String) -> String {
    problem.hasPrefix("\(tool) ") ? problem : "\(tool): \(problem)"
  }

  /// Returns the current time in UTC, formatted by `strftime`.
  package static func time(_ format: String) -> String {
    var now = Glibc.time(nil)
    var parts = unsafe tm()
    unsafe gmtime_r(&now, &parts)
    var text = [CChar](repeating: 0, count: 64)
    let count = unsafe strftime(&text, text.count, format, &parts)
    return String(decoding: text.prefix(count).map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }

  /// The width at which to wrap text: 80 columns on a terminal. Otherwise text is not wrapped, so
  /// that scripts get each message on one line.
  package static var outputWidth: Int { isOutputTerminal ? 80 : .max }
  package static var isErrorTerminal: Bool { isatty(STDERR_FILENO) == 1 }
  package static var isOutputTerminal: Bool { isatty(STDOUT_FILENO) == 1 }
  package static var isInputTerminal: Bool { isatty(STDIN_FILENO) == 1 }

  private static func write(_ bytes: [UInt8], to descriptor: Int32) {
    var offset = 0
    while offset < bytes.count {
      let count = unsafe bytes.withUnsafeBytes {
        let remaining = unsafe UnsafeRawBufferPointer(rebasing: $0[offset...])
        return unsafe Glibc.write(descriptor, remaining.baseAddress, remaining.count)
      }
      if count < 0 {
        if errno == EINTR || errno == EAGAIN { continue }
        if descriptor == STDOUT_FILENO { Glibc.exit(errno == EPIPE ? 0 : ExitCode.other.rawValue) }
        return
      }
      offset += count
    }
  }

  /// The environment variables of the process.
  package static var environment: [String: String] {
    var found: [String: String] = [:]
    var entry = unsafe environ
    while let text = unsafe entry.pointee {
      let pair = unsafe String(cString: text)
      if let equals = pair.firstIndex(of: "=") {
        found[String(pair[..<equals])] = String(pair[pair.index(after: equals)...])
      }
      unsafe entry += 1
    }
    return found
  }

  /// Whether a file of any type exists at `path`.
  package static func isFile(_ path: String) -> Bool { unsafe access(path, F_OK) == 0 }

  /// The maximum size of a file that `readText` accepts, such as a config file.
  private static let textFileBytes = 1 << 20

  /// Reads a small file as UTF-8 text. Throws if the file cannot be read or is too large.
  package static func readText(_ path: String) throws(UsageError) -> String {
    do {
      var lines = try LineReader(path: path)
      return String(decoding: try lines.readAll(limit: textFileBytes), as: UTF8.self)
    } catch {
      throw UsageError(error.description)
    }
  }
}

/// A failure to read or write a file.
package struct FileError: Error, Hashable, Sendable, CustomStringConvertible {
  package var description: String
  /// Whether the input exceeded a size limit.
  package private(set) var isTooLong = false

  init(_ what: String, _ path: String, _ number: Int32) {
    let reason = unsafe String(cString: strerror(number))
    description = "\(path) cannot be \(what): \(reason)"
  }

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
  private var start = 0
  private var isAtEnd = false
  /// The number of bytes read so far.
  package private(set) var bytesRead = 0
  /// The size of the file in bytes, or `nil` if the input is not a regular file.
  package let size: Int?

  /// Opens the file at `path`. The path `-` means standard input.
  package init(path: String) throws(FileError) {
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

  private mutating func fill() throws(FileError) {
    let chunk = Self.readBytes
    var count = 0
    repeat {
      let descriptor = self.descriptor
      let piece = unsafe [UInt8](unsafeUninitializedCapacity: chunk) { target, initialized in
        count = unsafe read(descriptor, target.baseAddress, chunk)
        initialized = max(0, count)
      }
      buffer += piece
    } while count < 0 && errno == EINTR
    guard count >= 0 else { throw FileError("read", path, errno) }
    bytesRead += count
    isAtEnd = count == 0
  }
}

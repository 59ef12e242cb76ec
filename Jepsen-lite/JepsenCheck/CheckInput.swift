internal import Glibc
package import JepsenHistory
internal import JepsenSupport
package import KVCommandLine
internal import KVText

/// Reads a history from a file or from standard input, in chunks.
package enum CheckInput {
  private static let chunkBytes = 1 << 20

  package static func read(
    _ file: String, _ options: ReadingOptions
  ) throws(UsageError) -> RecordedHistory {
    let descriptor = try open(file)
    defer { if descriptor != STDIN_FILENO { close(descriptor) } }
    var reader = HistoryReader(options)
    do throws(HistoryProblem) {
      var buffer = [UInt8](repeating: 0, count: chunkBytes)
      while true {
        let count = unsafe Glibc.read(descriptor, &buffer, buffer.count)
        if count < 0 && errno == EINTR { continue }
        guard count >= 0 else {
          throw HistoryProblem(line: 0, text: reason())
        }
        if count == 0 { break }
        try reader.feed(count == buffer.count ? buffer : Array(buffer[..<count]))
      }
      return try reader.finish()
    } catch {
      if error.line == 0 { throw UsageError("cannot read \(name(file)): \(error.text)") }
      let advice =
        options.format == nil && error.line == 1 && error.column == 1
        ? ", or specify the format with --format" : ""
      throw UsageError(
        "invalid history in \(name(file)): \(error.description.escaped); fix that line\(advice)")
    }
  }

  static func name(_ file: String) -> String { file == "-" ? "standard input" : file.escaped }

  private static func open(_ file: String) throws(UsageError) -> Int32 {
    if file == "-" { return STDIN_FILENO }
    let descriptor = unsafe Glibc.open(file, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else {
      throw UsageError(
        "cannot open \(name(file)): \(reason()); pass a history file, or - for standard input")
    }
    var information = stat()
    guard unsafe fstat(descriptor, &information) == 0,
      information.st_mode & S_IFMT != S_IFDIR
    else {
      close(descriptor)
      throw UsageError(
        "\(name(file)) is a directory; pass the history file in it, such as"
          + " \(name(file))/history.jsonl")
    }
    return descriptor
  }

  static func write(_ text: String, to file: String) throws(UsageError) {
    guard Scratch.write(text, to: file) else {
      throw UsageError("cannot write \(file): \(reason()); pass another file to --witness")
    }
  }

  private static func reason() -> String {
    unsafe strerror(errno).map { unsafe String(cString: $0) } ?? "error \(errno)"
  }
}

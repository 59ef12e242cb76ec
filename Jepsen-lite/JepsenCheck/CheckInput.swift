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
        if error.text.hasSuffix("not valid UTF-8") {
          ", or name the file's encoding with --encoding"
        } else if options.format == nil, error.line == 1, error.column == 1 {
          ", or specify the format with --format"
        } else {
          ""
        }
      let remedy = error.text.contains("pass --") ? "otherwise fix that line" : "fix that line"
      throw UsageError(
        "invalid history in \(name(file)): \(error.description.escaped); \(remedy)\(advice)")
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

  /// Writes the file that `flag` names, unless it is one of the files in `kept`.
  static func write(_ text: String, to file: String, flag: String, keeping kept: [String])
    throws(UsageError)
  {
    let remedy = "pass another file to --\(flag)"
    if let target = identity(file),
      kept.contains(where: { identity($0 == "-" ? "/dev/stdin" : $0) == target })
    {
      throw UsageError("cannot write \(file): it is the history or the witness; \(remedy)")
    }
    guard Scratch.write(text, to: file) else {
      throw UsageError("cannot write \(file): \(reason()); \(remedy)")
    }
  }

  /// Returns the device and the inode of a regular file.
  private static func identity(_ file: String) -> [UInt64]? {
    var information = stat()
    guard unsafe stat(file, &information) == 0, information.st_mode & S_IFMT == S_IFREG else {
      return nil
    }
    return [UInt64(information.st_dev), UInt64(information.st_ino)]
  }

  private static func reason() -> String {
    unsafe strerror(errno).map { unsafe String(cString: $0) } ?? "error \(errno)"
  }
}

internal import Glibc
internal import JepsenCluster
internal import JepsenSupport
internal import KVBase
internal import KVLoop

/// Reads command lines for `jepsen-lite stage` from standard input and from a named pipe.
final class CommandReader: Sendable {
  private let lines = Locked([CommandSplitter.Line]())
  private let path: String
  private let pipe: Int32

  /// Whether a process is reading from the pipe. Removes a stale pipe that a killed process left
  /// behind.
  static func hasReader(pipe path: String) -> Bool {
    let descriptor = unsafe open(path, O_WRONLY | O_NONBLOCK | O_CLOEXEC)
    guard descriptor >= 0 else {
      Scratch.remove(path)
      return false
    }
    Glibc.close(descriptor)
    return true
  }

  init(pipe path: String) throws {
    self.path = path
    Scratch.remove(path)
    // Create the pipe and open it for writing too. Otherwise reads would reach end-of-file when the
    // first writer closes it.
    guard unsafe mkfifo(path, 0o600) == 0 else {
      throw ClusterFailure("can't create the pipe \(path)")
    }
    pipe = unsafe open(path, O_RDWR | O_CLOEXEC)
    guard pipe >= 0 else { throw ClusterFailure("can't open the pipe \(path)") }
    for descriptor in [STDIN_FILENO, pipe] {
      let lines = lines
      var splitter = CommandSplitter()
      splitter.isOneFile = descriptor == STDIN_FILENO && isatty(descriptor) != 1
      // The thread runs until its input ends or the process exits.
      _ = NamedThread(name: "commands") { [splitter] in Self.read(descriptor, splitter, into: lines)
      }
    }
  }

  private static func read(
    _ descriptor: Int32, _ splitter: CommandSplitter, into lines: Locked<[CommandSplitter.Line]>
  ) {
    var splitter = splitter
    var buffer = [UInt8](repeating: 0, count: 64 << 10)
    while true {
      let count = unsafe Glibc.read(descriptor, &buffer, buffer.count)
      if count < 0, errno == EINTR { continue }
      let found = splitter.lines(in: Array(buffer.prefix(max(0, count))), isLast: count <= 0)
      lines.withLock { $0 += found }
      if count <= 0 { return }
    }
  }

  func next() -> CommandSplitter.Line? { lines.withLock { $0.isEmpty ? nil : $0.removeFirst() } }

  func close() { Scratch.remove(path) }
}

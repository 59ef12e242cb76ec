internal import Glibc
internal import JepsenCluster
internal import JepsenSupport
internal import KVBase
internal import KVLoop

/// Reads command lines for `jepsen-lite stage` from standard input and from a named pipe.
final class CommandReader: Sendable {
  private let lines = Locked([String]())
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
      // The thread runs until its input ends or the process exits.
      _ = NamedThread(name: "commands") { Self.read(descriptor, into: lines) }
    }
  }

  private static func read(_ descriptor: Int32, into lines: Locked<[String]>) {
    var line: [UInt8] = []
    var byte: UInt8 = 0
    while unsafe Glibc.read(descriptor, &byte, 1) == 1 {
      if byte == UInt8(ascii: "\n") {
        let text = String(decoding: line, as: UTF8.self)
        lines.withLock { $0.append(text) }
        line = []
      } else if line.count < 1000 {
        line.append(byte)
      }
    }
  }

  func next() -> String? { lines.withLock { $0.isEmpty ? nil : $0.removeFirst() } }

  func close() { Scratch.remove(path) }
}

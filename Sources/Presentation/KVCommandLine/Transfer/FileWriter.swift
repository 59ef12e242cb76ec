internal import Glibc

/// A buffered writer for a file or standard output that replaces files atomically.
///
/// Output goes to a temporary file in the same directory, which `commit` syncs and moves to the
/// target path. Until then, an existing file stays unchanged. The temporary file has no name, so it
/// disappears however the process ends. On a file system without `O_TMPFILE`, it has a name and
/// `TemporaryFiles` removes it, except after SIGKILL. A path that is not a regular file, such as a
/// pipe, is written directly. Such output ends inside a line until `commit`, so that its reader can
/// tell that it is incomplete.
package struct FileWriter: ~Copyable {
  private let descriptor: Int32
  /// The name of the output in error messages.
  private let name: String
  private var buffer: [UInt8] = []
  /// The path to replace. `nil` after `commit`, or if the output is written directly.
  private var target: String?
  /// The name of the temporary file, while it has one.
  private var temporary: String?

  /// Opens `path` for writing. The path `-` means standard output.
  package init(path: String) throws(FileError) { try self.init(path: path, triesUnnamed: true) }

  init(path: String, triesUnnamed: Bool) throws(FileError) {
    name = path == "-" ? "standard output" : path
    guard path != "-" else {
      descriptor = STDOUT_FILENO
      return
    }
    var information = stat()
    let exists = unsafe stat(path, &information) == 0
    let isFile = information.st_mode & S_IFMT == S_IFREG
    // An existing file keeps its permissions. A new one is private, because it holds users' data.
    let mode = exists && isFile ? information.st_mode & 0o777 : 0o600
    guard !exists || isFile else {
      let opened = unsafe open(path, O_WRONLY | O_CLOEXEC)
      guard opened >= 0 else { throw FileError("opened", path, errno) }
      descriptor = opened
      return
    }
    // If the path is a symbolic link to an existing file, replace that file and keep the link.
    let target = exists ? Self.resolved(path) : path
    var opened = triesUnnamed ? Self.openUnnamed(beside: target, mode: mode) : -1
    if opened < 0 {
      let named = Self.temporaryPath(for: target)
      let problem = TemporaryFiles.create(named) {
        opened = unsafe open(named, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, mode)
        return errno
      }
      guard opened >= 0 else { throw FileError("created", path, problem) }
      temporary = named
    }
    descriptor = opened
    if exists { fchmod(opened, mode) }
    self.target = target
  }

  private static func temporaryPath(for target: String) -> String { "\(target).\(getpid()).part" }

  /// `O_TMPFILE`, which Glibc does not export to Swift.
  private static let unnamedFlag = 0o20_000_000 | O_DIRECTORY
  /// An unnamed file can be linked only through its entry in this directory.
  private static let descriptors = "/proc/self/fd"

  /// Returns a negative number if an unnamed file cannot be created or could not be linked later.
  private static func openUnnamed(beside target: String, mode: mode_t) -> Int32 {
    guard Console.isFile(descriptors) else { return -1 }
    let slash = target.utf8.lastIndex(of: UInt8(ascii: "/"))
    let directory = slash.map { String(decoding: target.utf8[...$0], as: UTF8.self) } ?? "."
    return unsafe open(directory, unnamedFlag | O_WRONLY | O_CLOEXEC, mode)
  }

  private static func resolved(_ path: String) -> String {
    guard let found = unsafe realpath(path, nil) else { return path }
    defer { unsafe free(found) }
    return unsafe String(cString: found)
  }

  deinit {
    if descriptor != STDOUT_FILENO { close(descriptor) }
    if let temporary { unsafe unlink(temporary) }
  }

  /// The buffer size at which the output is flushed.
  private static let bufferBytes = 64 << 10

  /// The end of the last line, which only `commit` or a further line releases.
  private static let withheldBytes = 2

  /// Whether a reader can see the output before `commit`.
  package var isDirect: Bool { target == nil }

  /// Gives only the owner access, even if the replaced file had wider permissions.
  package func makePrivate() { if target != nil { fchmod(descriptor, 0o600) } }

  package mutating func write(line: [UInt8]) throws(FileError) {
    buffer += line
    buffer.append(10)
    guard buffer.count >= Self.bufferBytes else { return }
    let withheld = Array(buffer[max(0, buffer.count - Self.withheldBytes)...])
    buffer.removeLast(withheld.count)
    try flush()
    buffer += withheld
  }

  /// Flushes the output. If there is a temporary file, syncs it and moves it to the target path.
  package mutating func commit() throws(FileError) {
    try flush()
    guard let target else { return }
    guard fsync(descriptor) == 0 else { throw FileError("synced", name, errno) }
    // A link cannot replace a file, so an existing target takes a temporary name and a rename.
    if temporary == nil, link(to: target) != 0 {
      let named = Self.temporaryPath(for: target)
      unsafe unlink(named)
      let problem = TemporaryFiles.create(named) { link(to: named) }
      guard problem == 0 else { throw FileError("replaced", name, problem) }
      temporary = named
    }
    if let temporary, unsafe rename(temporary, target) != 0 {
      throw FileError("replaced", name, errno)
    }
    self.target = nil
    temporary = nil
  }

  /// Gives the unnamed file a name. Returns 0 or the error number.
  private func link(to path: String) -> Int32 {
    let source = "\(Self.descriptors)/\(descriptor)"
    return unsafe linkat(AT_FDCWD, source, AT_FDCWD, path, AT_SYMLINK_FOLLOW) == 0 ? 0 : errno
  }

  private mutating func flush() throws(FileError) {
    if descriptor == STDOUT_FILENO, Console.isOutputTerminal {
      buffer = TerminalText.printable(buffer)
    }
    var offset = 0
    while offset < buffer.count {
      let count = unsafe buffer.withUnsafeBytes {
        let remaining = unsafe UnsafeRawBufferPointer(rebasing: $0[offset...])
        return unsafe Glibc.write(descriptor, remaining.baseAddress, remaining.count)
      }
      guard count >= 0 else {
        if errno == EINTR { continue }
        throw FileError("written", name, errno)
      }
      offset += count
    }
    buffer.removeAll(keepingCapacity: true)
  }
}

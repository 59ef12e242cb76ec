internal import Glibc
package import KVBase

/// A file to which lines are appended, and which can be reopened after a log rotation.
package struct LineFile: ~Copyable {
  private var handle: FileHandle
  /// `nil` if the file was given as a descriptor, so that it cannot be reopened.
  private let origin: (path: String, name: String)?
  /// Whether the last line was only partially written.
  private var isLastLinePartial = false

  /// `name` describes the file in error messages.
  package init(path: String, name: String) throws(StorageError) {
    handle = try Self.open(path, name)
    origin = (path, name)
  }

  init(_ handle: consuming FileHandle) {
    self.handle = handle
    origin = nil
  }

  private static func open(_ path: String, _ name: String) throws(StorageError) -> FileHandle {
    let opened = unsafe Glibc.open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o600)
    guard opened >= 0 else { throw systemError("cannot open \(name) \(path)") }
    return FileHandle(opened)
  }

  /// Opens the path again. Keeps the previous file if that fails.
  package mutating func reopen() throws(StorageError) {
    guard let origin else { return }
    handle = try Self.open(origin.path, origin.name)
    isLastLinePartial = false
  }

  /// Appends `line` and a line feed.
  package mutating func append(_ line: String) throws(StorageError) {
    // Terminate a partially written line, so that this one starts on a new line.
    var text = (isLastLinePartial ? "\n" : "") + line + "\n"
    let count = text.utf8.count
    let descriptor = handle.descriptor
    let result = text.withUTF8 {
      unsafe PosixCalls.write(UnsafeRawBufferPointer($0), to: descriptor)
    }
    if result.done > 0 { isLastLinePartial = result.done < count }
    guard result.done < count else { return }
    throw systemError("cannot write to \(origin?.path ?? "the file")", result.failure ?? EIO)
  }
}

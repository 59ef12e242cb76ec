internal import Glibc
internal import KVBase

/// Owns a file descriptor and closes it on deinitialization.
struct FileHandle: ~Copyable, Sendable {
  let descriptor: Int32

  init(_ opened: Int32) { descriptor = opened }
  deinit { _ = close(descriptor) }
}

/// Returns an I/O error that describes `action` and the error `code`, which defaults to this
/// thread's current `errno`.
func systemError(_ action: String, _ code: Int32 = errno) -> StorageError {
  // `strerror` returns a static or thread-local string.
  return .io("\(action): \(unsafe String(cString: strerror(code)))")
}

/// Wrappers for system calls that may transfer fewer bytes than requested or be interrupted by a
/// signal. Every read, write and sync in this module uses them.
enum PosixCalls {
  struct Transfer: Equatable {
    var done = 0
    /// The `errno` that ended the transfer early, or `nil` if no call failed.
    var failure: Int32?
  }

  /// Repeats `call` until `count` bytes are transferred. `call` receives the number of bytes
  /// transferred so far and returns the number of additional bytes, or -1 with `errno` set. Stops
  /// early if `call` returns 0 (nothing more can be read or written) or fails with an error other
  /// than `EINTR`.
  @inline(__always)
  static func transfer(_ count: Int, _ call: (_ done: Int) -> Int) -> Transfer {
    var transfer = Transfer()
    while transfer.done < count {
      let more = call(transfer.done)
      if more > 0 {
        transfer.done += more
      } else if more == 0 {
        break
      } else if errno != EINTR {
        transfer.failure = errno
        break
      }
    }
    return transfer
  }

  static func write(_ bytes: UnsafeRawBufferPointer, to descriptor: Int32) -> Transfer {
    transfer(bytes.count) { done in
      unsafe Glibc.write(descriptor, bytes.baseAddress?.advanced(by: done), bytes.count - done)
    }
  }

  /// Runs an `fsync` or `fdatasync` call and returns false if it fails. An interrupted call is
  /// retried because, unlike a failed call, it has not reported an outcome.
  static func succeeds(_ call: () -> Int32) -> Bool {
    while true {
      if call() == 0 { return true }
      if errno != EINTR { return false }
    }
  }
}

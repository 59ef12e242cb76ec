internal import Glibc

/// An error in configuring, injecting or reverting a fault.
package struct FaultError: Error, Hashable, CustomStringConvertible {
  package var description: String

  package init(_ description: String) { self.description = description }

  /// Describes a failed system call, using this thread's `errno`.
  static func system(_ what: String) -> FaultError {
    let code = errno
    return FaultError("can't \(what): \(unsafe String(cString: strerror(code)))")
  }
}

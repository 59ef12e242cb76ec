internal import Glibc
package import KVClient

/// The exit codes of the tools. Scripts depend on the numeric values.
package enum ExitCode: Int32, Sendable, CaseIterable {
  case ok = 0
  case other = 1
  case usage = 2
  case notFound = 3
  /// A precondition failed or the request conflicts with the current state.
  case conflict = 4
  /// A node or a quorum was unavailable, or a resource was exhausted. The failed request changed
  /// nothing, but earlier requests of the same command may have taken effect.
  case unavailable = 5
  /// A timeout expired or the outcome is unknown.
  case unknown = 6
  /// A node denied permission for the request.
  case notAuthorised = 7
  /// The saga was compensated.
  case compensated = 8
  /// The saga is stuck or resolved, so it needs an operator.
  case stuck = 9

  package init(_ error: KVError) {
    if error.outcome == .unknown {
      self = .unknown
      return
    }
    self =
      switch error.kind {
      case .invalidArgument: .usage
      case .notFound: .notFound
      case .alreadyExists, .conditionFailed, .outOfRange, .aborted, .scanExpired: .conflict
      case .unavailable, .resourceExhausted: .unavailable
      case .deadlineExceeded: .unknown
      case .permissionDenied: .notAuthorised
      case .cancelled, .unimplemented, .internal: .other
      }
  }

  /// Exits the process with this code.
  package func exit() -> Never { Glibc.exit(rawValue) }

  /// Exits without running exit handlers, so that no state is torn down while other threads may
  /// still use it.
  package func exitImmediately() -> Never {
    fflush(nil)
    _exit(rawValue)
  }
}

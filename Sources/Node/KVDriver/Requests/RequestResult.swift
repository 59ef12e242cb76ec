internal import KVCommand
internal import KVNodeContract
package import KVWire

/// How a client request ended.
package struct RequestResult: Sendable {
  /// docs/operating/tracing.md defines these.
  package enum Kind: UInt8, Sendable, CaseIterable {
    case ok, notFound, declined, redirect, cancelled, disconnected, untracked, error

    package var name: String { self == .notFound ? "not_found" : "\(self)" }
  }

  package var kind: Kind
  /// The status code of an error, and otherwise `ok`.
  package var code = StatusCode.ok
  /// False if the node refused the request without starting it.
  var wasStarted = true
  /// Whether the reply has the result of an applied log entry.
  var wasApplied = false

  init(_ kind: Kind) { self.kind = kind }

  init(error code: StatusCode) {
    kind = .error
    self.code = code
  }

  /// `reply` is `inout` only for speed, because the caller would otherwise copy it from its array.
  @inline(__always) init(_ reply: inout Reply) {
    switch reply {
    case .applied(.written, _):
      self.init(.ok)
      wasApplied = true
    case .read(.record(.some), _): self.init(.ok)
    case .read(.record(.none), _): self.init(.notFound)
    default: self.init(other: &reply)
    }
  }

  @inline(never) private init(other reply: inout Reply) {
    switch reply {
    case .applied(let result, _):
      self.init(result)
      wasApplied = true
    case .read(.transaction(let result), _): self.init(result)
    case .read(.keyspaceDropped, _): self.init(error: .notFound)
    case .read(.tooLarge, _): self.init(error: .resourceExhausted)
    case .values(let found, _): self.init(found.values.isEmpty ? .notFound : .ok)
    case .failed(let failure): self.init(failure)
    default: self.init(.ok)
    }
  }

  private init(_ result: CommandResult) {
    switch result.conclusion {
    case .effective, .other: self.init(.ok)
    case .conditionFailed, .outOfRange, .refused: self.init(.declined)
    case .sessionRefused: self.init(error: .aborted)
    case .misuse: self.init(error: .invalidArgument)
    case .keyspaceDropped: self.init(error: .notFound)
    }
  }

  private init(_ failure: Failure) {
    switch failure.reason {
    case .notLeader, .notReplica, .mapBehind, .shuttingDown:
      let isRedirect = failure.code == .unavailable && failure.notStarted
      self = isRedirect ? Self(.redirect) : Self(error: failure.code)
    default: self = failure.code == .cancelled ? Self(.cancelled) : Self(error: failure.code)
    }
    wasStarted = !failure.notStarted
  }

  /// The name of the status code in metrics, log lines and spans.
  package var codeName: String { Self.label("\(code)") }

  /// Converts the name of an enum case to snake case.
  package static func label(_ name: String) -> String {
    name.map { $0.isUppercase ? "_" + $0.lowercased() : String($0) }.joined()
  }
}

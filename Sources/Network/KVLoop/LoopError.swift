internal import CLibUV
internal import KVTLS

/// An error from one of the event loop's system calls, classified into the kinds that callers
/// handle differently.
package struct LoopError: Error, Hashable, Sendable, CustomStringConvertible {
  package enum Kind: Hashable, Sendable {
    /// Connection refused: nothing is listening at the address.
    case refused
    /// The peer did not respond in time.
    case timedOut
    /// The peer reset or aborted the connection.
    case reset
    /// There is no route to the host or network.
    case unreachable
    case nameNotFound
    case addressInUse
    /// No usable local address, for example because the listen address is not this machine's.
    case addressNotAvailable
    case permissionDenied
    case invalidAddress
    case tooManyFiles
    case cancelled
    /// The loop is stopping or has stopped.
    case loopStopped
    /// A certificate was rejected, only one side uses TLS, or the TLS protocol failed.
    case tls
    case other
  }

  package let kind: Kind
  /// The libuv error code, or 0 if the error did not come from libuv.
  package let code: Int32
  /// The operation that failed, such as `connect to 127.0.0.1:7401`.
  package let attempt: String
  /// The cause, if `kind` and `code` do not identify it.
  private var detail: String?
  /// Whether a TLS peer has refused this side's certificate, or the lack of one.
  package private(set) var isCertificateRejected = false

  init(_ kind: Kind, attempt: String, detail: String? = nil) {
    self.detail = detail
    self.kind = kind
    code = 0
    self.attempt = attempt
  }

  init(_ error: TLSError, attempt: String) {
    self.init(.tls, attempt: attempt, detail: error.description)
    isCertificateRejected = error.isCertificateRejected
  }

  init(code: Int32, attempt: String) {
    kind = Self.kind(of: code)
    self.code = code
    self.attempt = attempt
  }

  private static func kind(of code: Int32) -> Kind {
    switch code {
    case UV_ECONNREFUSED.rawValue: .refused
    case UV_ETIMEDOUT.rawValue: .timedOut
    case UV_ECONNRESET.rawValue, UV_EPIPE.rawValue, UV_ECONNABORTED.rawValue: .reset
    case UV_EHOSTUNREACH.rawValue, UV_ENETUNREACH.rawValue, UV_EHOSTDOWN.rawValue: .unreachable
    case UV_EAI_NONAME.rawValue, UV_EAI_NODATA.rawValue, UV_EAI_FAIL.rawValue,
      UV_EAI_AGAIN.rawValue, UV_EAI_ADDRFAMILY.rawValue:
      .nameNotFound
    case UV_EADDRINUSE.rawValue: .addressInUse
    case UV_EADDRNOTAVAIL.rawValue: .addressNotAvailable
    case UV_EACCES.rawValue, UV_EPERM.rawValue: .permissionDenied
    case UV_EINVAL.rawValue, UV_EAFNOSUPPORT.rawValue: .invalidAddress
    case UV_EMFILE.rawValue, UV_ENFILE.rawValue: .tooManyFiles
    case UV_ECANCELED.rawValue, UV_EAI_CANCELED.rawValue: .cancelled
    default: .other
    }
  }

  package var description: String { "can't \(attempt): \(reason)" }

  /// The description without the attempt.
  package var reason: String {
    if let detail { return detail }
    guard code == 0 else { return unsafe String(cString: uv_strerror(code)) }
    return switch kind {
    case .timedOut: "timed out"
    case .nameNotFound: "the host name does not resolve to an address"
    case .invalidAddress: "not a numeric address of the form host:port"
    case .loopStopped: "the event loop is stopping"
    default: "\(kind)"
    }
  }
}

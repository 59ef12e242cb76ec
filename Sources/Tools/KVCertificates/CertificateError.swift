internal import COpenSSL
internal import KVBase

/// A failure to create, read or store certificates.
package struct CertificateError: Error, Hashable, Sendable, CustomStringConvertible {
  package enum Kind: Hashable, Sendable {
    /// A name or an address cannot be put in a certificate.
    case invalid
    /// A directory, a CA or a certificate does not exist.
    case notFound
    /// The operation would overwrite files, or it is not the next step of a CA rotation.
    case conflict
    /// A file is damaged, or a call to the system or to OpenSSL failed.
    case failed
  }

  package var kind: Kind
  package var description: String

  init(_ kind: Kind, _ description: String) {
    self.kind = kind
    self.description = description
  }

  /// Describes the oldest error in this thread's OpenSSL error queue, and empties the queue.
  static func openSSL(_ problem: String) -> CertificateError {
    defer { ERR_clear_error() }
    guard let reason = unsafe ERR_reason_error_string(ERR_get_error()) else {
      return CertificateError(.failed, problem)
    }
    return CertificateError(.failed, "\(problem): \(unsafe String(cString: reason))")
  }

  static func translating<Value>(_ body: () throws(StorageError) -> Value)
    throws(CertificateError) -> Value
  {
    do { return try body() } catch { throw CertificateError(.failed, error.description) }
  }
}

internal import COpenSSL

/// Connects the PEM writers of OpenSSL to byte arrays.
enum PEM {
  /// Returns the text that `write` produces. `write` returns 1 on success.
  static func encode(_ write: (OpaquePointer) -> Int32) throws(CertificateError) -> [UInt8] {
    guard let output = unsafe BIO_new(BIO_s_mem()) else { throw .openSSL("cannot encode PEM") }
    defer { unsafe BIO_free(output) }
    guard unsafe write(output) == 1 else { throw .openSSL("cannot encode PEM") }
    let count = unsafe Int32(BIO_ctrl_pending(output))
    var text = [UInt8](repeating: 0, count: Int(count))
    guard unsafe BIO_read(output, &text, count) == count else {
      throw .openSSL("cannot encode PEM")
    }
    return text
  }
}

internal import COpenSSL

/// Connects the PEM functions of OpenSSL to byte arrays.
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

  /// Returns the result of `read`, which receives `text` and an empty pass phrase. Without a pass
  /// phrase, OpenSSL would prompt for one on the terminal.
  static func decode<Value>(
    _ text: [UInt8], _ read: (OpaquePointer, UnsafeMutableRawPointer) -> Value?
  ) -> Value? {
    guard let input = unsafe BIO_new(BIO_s_mem()) else { return nil }
    defer {
      unsafe BIO_free(input)
      ERR_clear_error()
    }
    guard unsafe BIO_write(input, text, Int32(text.count)) == text.count else { return nil }
    var passPhrase: CChar = 0
    return unsafe withUnsafeMutablePointer(to: &passPhrase) {
      unsafe read(input, UnsafeMutableRawPointer($0))
    }
  }
}

internal import COpenSSL

/// The library's process-wide and per-thread state.
enum OpenSSL {
  /// An entry of the error queue.
  struct QueuedError {
    let code: UInt

    /// The `SSL_R_` constant, or 0 if the error is not from the TLS protocol code.
    var protocolReason: Int32 { ERR_GET_LIB(code) == ERR_LIB_SSL ? ERR_GET_REASON(code) : 0 }

    var text: String {
      guard let text = unsafe ERR_reason_error_string(code) else { return "OpenSSL error \(code)" }
      return unsafe String(cString: text)
    }
  }

  /// Disables OpenSSL's exit handler, which would free state that other threads are still using.
  static func initialize() {
    OPENSSL_init_ssl(UInt64(OPENSSL_INIT_NO_ATEXIT) | UInt64(OPENSSL_INIT_LOAD_SSL_STRINGS), nil)
  }

  /// Returns the oldest error of this thread and empties its queue. An entry that stayed in the
  /// queue would be attributed to the next operation on the thread.
  static func takeError() -> QueuedError {
    defer { ERR_clear_error() }
    return QueuedError(code: ERR_peek_error())
  }
}

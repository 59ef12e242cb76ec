internal import CCurl
internal import KVBase

/// Posts to an OTLP/HTTP collector, and keeps the connection open between posts. Only one thread
/// may use it.
@safe struct CollectorConnection: ~Copyable {
  private let handle: UnsafeMutableRawPointer?
  private let url: CollectorURL

  init(_ url: CollectorURL) {
    self.url = url
    unsafe handle = curl_easy_init()
  }

  deinit { unsafe curl_easy_cleanup(handle) }

  /// Blocks for at most `timeout`. Returns the problem, or `nil` if the collector accepted the
  /// body. The problem never includes the URL, which may contain a password.
  func post(_ body: [UInt8], timeout: TimeAmount) -> String? {
    var status = 0
    let code = unsafe kv_curl_post(
      handle, url.text, body, body.count, Int(timeout.milliseconds), &status)
    guard code == CURLE_OK else { return unsafe String(cString: curl_easy_strerror(code)) }
    return (200..<300).contains(status) ? nil : "HTTP status \(status)"
  }
}

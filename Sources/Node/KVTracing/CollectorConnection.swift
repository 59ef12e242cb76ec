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

  /// Blocks for at most `timeout`.
  func post(_ body: [UInt8], timeout: TimeAmount) -> ExportResult {
    var response = kv_curl_response()
    let code = unsafe kv_curl_post(
      handle, url.text, body, body.count, Int(timeout.milliseconds), &response)
    guard code == CURLE_OK else {
      return ExportResult(problem: unsafe String(cString: curl_easy_strerror(code)))
    }
    return ExportResult(
      status: response.status, retryAfterSeconds: response.retry_after,
      body: unsafe withUnsafeBytes(of: response.body) { unsafe Array($0.prefix(response.count)) })
  }
}

internal import CCurl
internal import Glibc
package import KVBase

/// Sends blocking requests over http or https, and keeps its connection open between them. It
/// follows no redirect. Only one thread may use it.
@safe package final class CurlSession {
  private let handle = unsafe curl_easy_init()
  /// libcurl can write to this buffer for as long as the handle exists.
  private let explanation = UnsafeMutablePointer<CChar>.allocate(capacity: Int(CURL_ERROR_SIZE))
  private var receive: (([UInt8]) -> Bool)?

  package init() {}

  deinit {
    unsafe curl_easy_cleanup(handle)
    unsafe explanation.deallocate()
  }

  // MARK: Requests

  /// Passes the parts of the response's body to `receive`, which returns false to end the transfer.
  package func send(
    to url: String, headers: [String], body: Bytes?, _ options: [CurlOption],
    receive: @escaping ([UInt8]) -> Bool
  ) throws(CurlError) {
    try prepare(url, options)
    var list: UnsafeMutablePointer<curl_slist>? = nil
    defer {
      unsafe kv_curl_set_pointer(handle, CURLOPT_HTTPHEADER, nil)
      unsafe curl_slist_free_all(list)
      self.receive = nil
    }
    for header in headers {
      guard let longer = unsafe curl_slist_append(list, header) else {
        throw CurlError(code: CURLE_OUT_OF_MEMORY)
      }
      unsafe list = longer
    }
    try check(unsafe kv_curl_set_pointer(handle, CURLOPT_HTTPHEADER, list))
    self.receive = receive
    unsafe kv_curl_set_receiver(handle, Unmanaged.passUnretained(self).toOpaque()) {
      data, _, count, context in
      guard let context = unsafe context else { return 0 }
      let session = unsafe Unmanaged<CurlSession>.fromOpaque(context).takeUnretainedValue()
      let part = unsafe Array(UnsafeRawBufferPointer(start: data, count: count))
      return session.receive?(part) == true ? count : 0
    }
    guard let body else { return try check(unsafe curl_easy_perform(handle)) }
    try set(CURLOPT_POSTFIELDSIZE, body.count)
    let code = unsafe body.withUnsafeBytes { bytes in
      // libcurl does not copy the body. With a null pointer, it would read standard input.
      unsafe kv_curl_set_pointer(
        handle, CURLOPT_POSTFIELDS, bytes.baseAddress ?? .init(explanation))
      return unsafe curl_easy_perform(handle)
    }
    try check(code)
  }

  /// The status of the last response, even if its transfer failed, or 0 if there was none.
  package var status: Int { number(CURLINFO_RESPONSE_CODE) }
  /// The delay that the last response has requested with Retry-After, or 0.
  package var retryAfterSeconds: Int { number(CURLINFO_RETRY_AFTER) }
  /// The Date header of the last response in seconds since 1970, if it has a valid one.
  package var date: Int? {
    let seconds: Int = unsafe curl_getdate(header("Date"), nil)
    return seconds > 0 ? seconds : nil
  }

  /// Returns a header of the last response, or an empty string.
  package func header(_ name: String) -> String {
    var found: UnsafeMutablePointer<curl_header>? = nil
    let code = unsafe curl_easy_header(handle, name, 0, UInt32(CURLH_HEADER), -1, &found)
    guard code == CURLHE_OK, let value = unsafe found?.pointee.value else { return "" }
    return unsafe String(cString: value)
  }

  private func number(_ info: CURLINFO) -> Int {
    var value = 0
    unsafe kv_curl_get(handle, info, &value)
    return value
  }

  // MARK: Other protocols

  /// Opens a connection for `read` and `write`, with TLS if the scheme is https.
  package func connect(to url: String, _ options: [CurlOption]) throws(CurlError) {
    try prepare(url, options)
    try set(CURLOPT_CONNECT_ONLY, 1)
    try set(CURLOPT_SSL_ENABLE_ALPN, 0)
    try check(unsafe curl_easy_perform(handle))
  }

  /// Sends all bytes. `timeout` limits each wait for the peer.
  package func write(_ bytes: [UInt8], timeout: TimeAmount) throws(CurlError) {
    var rest = bytes[...]
    while !rest.isEmpty {
      var sent = 0
      try whenReady(for: POLLOUT, timeout) {
        unsafe rest.withUnsafeBytes {
          unsafe curl_easy_send(handle, $0.baseAddress, $0.count, &sent)
        }
      }
      rest = rest.dropFirst(sent)
    }
  }

  /// Waits for bytes, and returns their number. It is 0 at the end of the stream.
  package func read(into buffer: inout [UInt8], timeout: TimeAmount) throws(CurlError) -> Int {
    let capacity = buffer.count
    var count = 0
    try whenReady(for: POLLIN, timeout) { unsafe curl_easy_recv(handle, &buffer, capacity, &count) }
    return count
  }

  private func whenReady(for event: Int32, _ timeout: TimeAmount, _ transfer: () -> CURLcode)
    throws(CurlError)
  {
    while true {
      let code = transfer()
      guard code == CURLE_AGAIN else { return try check(code) }
      var socket = pollfd(fd: -1, events: Int16(event), revents: 0)
      unsafe kv_curl_get(handle, CURLINFO_ACTIVESOCKET, &socket.fd)
      let ready = unsafe poll(&socket, 1, Int32(clamping: timeout.milliseconds))
      guard ready > 0 || ready < 0 && errno == EINTR else {
        throw CurlError(code: CURLE_OPERATION_TIMEDOUT)
      }
    }
  }

  // MARK: Options

  /// Replaces the options of the previous request. The reset keeps the open connection.
  private func prepare(_ url: String, _ options: [CurlOption]) throws(CurlError) {
    guard unsafe handle != nil else { throw CurlError(code: CURLE_FAILED_INIT) }
    unsafe curl_easy_reset(handle)
    unsafe explanation.initialize(to: 0)
    try check(unsafe kv_curl_set_pointer(handle, CURLOPT_ERRORBUFFER, explanation))
    try set(CURLOPT_NOSIGNAL, 1)
    try set(CURLOPT_PROTOCOLS_STR, "http,https")
    try set(CURLOPT_PROXY, "")
    try set(CURLOPT_URL, url)
    for option in options { try apply(option, usesTLS: url.hasPrefix("https:")) }
  }

  private func apply(_ option: CurlOption, usesTLS: Bool) throws(CurlError) {
    switch option {
    case .method(let name): try set(CURLOPT_CUSTOMREQUEST, name)
    case .userAgent(let name): try set(CURLOPT_USERAGENT, name)
    case .http1: try set(CURLOPT_HTTP_VERSION, Int(CURL_HTTP_VERSION_1_1))
    case .timeout(let time): try set(CURLOPT_TIMEOUT_MS, Int(time.milliseconds))
    case .connectTimeout(let time): try set(CURLOPT_CONNECTTIMEOUT_MS, Int(time.milliseconds))
    case .stallTimeout(let seconds):
      try set(CURLOPT_LOW_SPEED_LIMIT, 1024)
      try set(CURLOPT_LOW_SPEED_TIME, seconds)
    case .authority(let path):
      guard !path.isEmpty else { return }
      try set(CURLOPT_CAINFO, path)
      unsafe kv_curl_set_pointer(handle, CURLOPT_CAPATH, nil)
    case .identity(let certificate, let key):
      if !certificate.isEmpty { try set(CURLOPT_SSLCERT, certificate) }
      if !key.isEmpty { try set(CURLOPT_SSLKEY, key) }
    case .proxyForTLS: if usesTLS { unsafe kv_curl_set_pointer(handle, CURLOPT_PROXY, nil) }
    }
  }

  private func set(_ option: CURLoption, _ number: Int) throws(CurlError) {
    try check(unsafe kv_curl_set_number(handle, option, number))
  }

  /// libcurl copies the text.
  private func set(_ option: CURLoption, _ text: String) throws(CurlError) {
    try check(unsafe kv_curl_set_pointer(handle, option, text))
  }

  private func check(_ code: CURLcode) throws(CurlError) {
    guard code != CURLE_OK else { return }
    throw CurlError(code: code, explanation: unsafe String(cString: explanation))
  }
}

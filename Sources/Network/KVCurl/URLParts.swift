internal import CCurl

/// The decoded parts of a URL, as libcurl parses it. A part is `nil` if it is absent or empty.
package struct URLParts {
  package let user: String?
  package let password: String?
  package let host: String?
  package let port: String?
  package let path: String?

  /// Returns `nil` if `text` is not a URL. Any scheme is accepted.
  package init?(_ text: String) {
    let url = unsafe curl_url()
    defer { unsafe curl_url_cleanup(url) }
    func part(_ name: CURLUPart) -> String? {
      var found: UnsafeMutablePointer<CChar>?
      defer { unsafe curl_free(found) }
      guard unsafe curl_url_get(url, name, &found, UInt32(CURLU_URLDECODE)) == CURLUE_OK,
        let start = unsafe found, unsafe start.pointee != 0
      else { return nil }
      return unsafe String(cString: start)
    }
    let code = unsafe curl_url_set(url, CURLUPART_URL, text, UInt32(CURLU_NON_SUPPORT_SCHEME))
    guard code == CURLUE_OK else { return nil }
    user = part(CURLUPART_USER)
    password = part(CURLUPART_PASSWORD)
    host = part(CURLUPART_HOST)
    port = part(CURLUPART_PORT)
    path = part(CURLUPART_PATH)
  }
}

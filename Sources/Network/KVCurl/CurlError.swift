internal import CCurl

/// A failure of a transfer. An HTTP error status is not one.
package struct CurlError: Error {
  let code: CURLcode
  /// libcurl's explanation, or an empty string.
  var explanation = ""

  /// Describes the kind of failure, without any part of the URL.
  package var summary: String { unsafe String(cString: curl_easy_strerror(code)) }
  package var detail: String { explanation.isEmpty ? summary : explanation }
  /// Whether the receiver has ended the transfer.
  package var isFromReceiver: Bool { code == CURLE_WRITE_ERROR }

  /// Whether a retry cannot fix the failure.
  package var isPermanent: Bool {
    [
      CURLE_PEER_FAILED_VERIFICATION, CURLE_SSL_CACERT_BADFILE, CURLE_URL_MALFORMAT,
      CURLE_FAILED_INIT, CURLE_UNKNOWN_OPTION, CURLE_NOT_BUILT_IN,
    ].contains(code)
  }
}

internal import CCurl
internal import Glibc
internal import KVBase
internal import KVClient
internal import KVCommandLine
internal import KVTLS

struct S3Request {
  var method: String
  /// libcurl 7.88 signs the query as it is written, so the parameters must be sorted, and each
  /// needs its `=`.
  var query = ""
  var headers: [String] = []
  var body = Bytes()
  /// A longer response is cut off.
  var responseBytes = 64 << 10
  /// The XML element that a successful response must have.
  var result: String?
  /// An attempt fails after this time below 1 KiB per second.
  var stallSeconds = 30
  /// How long failures are retried. The default outlasts a restart of the store.
  var retryTime = Duration.seconds(300)
}

struct S3Response {
  var status: Int
  var body: [UInt8] = []
  var etag = ""
  var contentRange = ""

  /// Returns the text of the first XML element with this name.
  func element(_ name: String) -> String? {
    let text = String(decoding: body, as: UTF8.self)
    guard let end = text.firstRange(of: "</\(name)>"), let tag = text.firstRange(of: "<\(name)"),
      tag.upperBound <= end.lowerBound
    else { return nil }
    let content = text[tag.upperBound..<end.lowerBound].drop { $0 != ">" }.dropFirst()
    let entities = [("lt", "<"), ("gt", ">"), ("quot", "\""), ("apos", "'"), ("amp", "&")]
    return entities.reduce(String(content)) { $0.replacing("&\($1.0);", with: $1.1) }
  }
}

/// Sends signed requests for one object, and retries them. Its calls block.
@safe final class S3Client {
  /// The retry time until the first response, because a wrong endpoint should be reported soon.
  private static let firstRetryTime = Duration.seconds(10)
  private static let longestPauseMilliseconds: UInt32 = 5000
  /// The failures of libcurl that a retry cannot fix.
  private static let permanentFailures = [
    CURLE_PEER_FAILED_VERIFICATION, CURLE_SSL_CACERT_BADFILE, CURLE_URL_MALFORMAT,
    CURLE_FAILED_INIT, CURLE_UNKNOWN_OPTION, CURLE_NOT_BUILT_IN,
  ]

  let object: S3Object
  /// The number of times that any request was sent again.
  private(set) var retries = 0
  private var handle = unsafe curl_easy_init()
  private var hasResponded = false

  init(_ object: S3Object) { self.object = object }

  deinit { unsafe curl_easy_cleanup(handle) }

  /// libcurl silently repeats a request if a reused connection closes without a response. After
  /// this call, the next request uses a new connection, so `retries` counts all its repetitions.
  func disconnect() {
    unsafe curl_easy_cleanup(handle)
    unsafe handle = curl_easy_init()
  }

  /// Returns the first response that a retry would not change, which can be a refusal.
  func send(_ request: S3Request) throws(KVError) -> S3Response {
    var headers = request.headers
    // S3 requires this header, which libcurl 7.88 does not add. It also lets S3 check the body.
    headers.append("x-amz-content-sha256: \(Crypto.sha256(request.body).hexadecimal)")
    if let token = object.sessionToken { headers.append("x-amz-security-token: \(token)") }
    var firstFailure: ContinuousClock.Instant?
    var (attempts, pause) = (0, UInt32(100))
    while true {
      let (code, failure, response) = attempt(request, headers: headers)
      let isComplete = code == CURLE_OK || code == CURLE_WRITE_ERROR
      if response.status != 0 { hasResponded = true }
      if isComplete, !Self.isTransient(response, to: request) { return response }
      attempts += 1
      let reason = isComplete ? describe(response) : failure
      let began = firstFailure ?? .now
      let limit = hasResponded ? request.retryTime : Self.firstRetryTime
      guard attempts < object.maximumAttempts, .now < began + limit,
        !Self.permanentFailures.contains(code)
      else {
        throw KVError(
          .rejected, .unavailable,
          "the object store is unavailable for \(object.name) after"
            + " \(Measure.counted(attempts, "attempt")): \(reason)")
      }
      if firstFailure == nil {
        Console.reportError("kvctl", "warning: retrying a request to the object store: \(reason)")
      }
      firstFailure = began
      retries += 1
      usleep(1000 * UInt32.random(in: pause / 2...pause))
      pause = min(2 * pause, Self.longestPauseMilliseconds)
    }
  }

  /// S3 can report a failure after it has sent the status 200.
  static func isTransient(_ response: S3Response, to request: S3Request) -> Bool {
    switch response.status {
    case 200:
      guard let result = request.result, response.element(result) == nil else { return false }
      return ["InternalError", "SlowDown", "ServiceUnavailable", nil]
        .contains(response.element("Code"))
    case 400: return ["RequestTimeout", "IncompleteBody"].contains(response.element("Code"))
    case 408, 429, 500, 502...599: return true
    default: return false
    }
  }

  /// Returns the error for an unexpected response.
  func refusal(_ action: String, _ response: S3Response) -> KVError {
    let remedy =
      (300..<400).contains(response.status)
      ? "; redirects are not followed, so check AWS_REGION and AWS_ENDPOINT_URL" : ""
    return KVError(
      .rejected, [401, 403].contains(response.status) ? .permissionDenied : .internal,
      "cannot \(action) \(object.name): \(describe(response))\(remedy)")
  }

  /// Omits the rest of the body, in which S3 repeats the request with its session token.
  private func describe(_ response: S3Response) -> String {
    let parts = [
      "status \(response.status)", response.element("Code"), response.element("Message"),
    ]
    var text = parts.compactMap { $0 }.joined(separator: ", ")
    for case let secret? in [object.sessionToken, object.secret] {
      text.replace(secret, with: "(hidden)")
    }
    return String(text.prefix(500))
  }

  private func attempt(_ request: S3Request, headers: [String])
    -> (code: CURLcode, failure: String, response: S3Response)
  {
    var list: UnsafeMutablePointer<curl_slist>? = nil
    defer { unsafe curl_slist_free_all(list) }
    for header in headers { unsafe list = curl_slist_append(list, header) }
    var failure = [CChar](repeating: 0, count: Int(CURL_ERROR_SIZE))
    var (code, status) = (CURLE_OK, 0)
    let url = object.url + (request.query.isEmpty ? "" : "?" + request.query)
    let body = unsafe [UInt8](unsafeUninitializedCapacity: request.responseBytes) { bytes, count in
      var buffer = unsafe kv_curl_buffer(bytes: bytes.baseAddress, count: 0, capacity: bytes.count)
      code = unsafe request.body.withUnsafeBytes {
        unsafe kv_curl_signed(
          handle, request.method, url, list, "aws:amz:\(object.region):s3", object.keyID,
          object.secret, object.authorityFile, $0.baseAddress, $0.count, request.stallSeconds,
          &status, &buffer, &failure)
      }
      count = unsafe buffer.count
    }
    let detail = failure.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }
    let response = S3Response(
      status: status, body: body, etag: header("ETag"), contentRange: header("Content-Range"))
    return (code, String(decoding: detail, as: UTF8.self), response)
  }

  private func header(_ name: String) -> String {
    unsafe String(cString: kv_curl_header(handle, name))
  }
}

/// A store's response. Its rules for retries combine those of the AWS SDKs for Python, Go and
/// JavaScript.
struct S3Response {
  /// The error codes that are retried whatever their status.
  private static let transientCodes: Set<String> = [
    // The request was damaged or delayed.
    "BadDigest", "XAmzContentSHA256Mismatch", "IncompleteBody", "RequestTimeout",
    "RequestTimeoutException", "RequestTimeTooSkewed", "RequestExpired", "RequestInTheFuture",
    // The store is busy.
    "SlowDown", "Throttling", "ThrottlingException", "ThrottledException", "RequestThrottled",
    "RequestThrottledException", "TooManyRequestsException", "RequestLimitExceeded",
    "BandwidthLimitExceeded", "LimitExceededException", "PriorRequestNotComplete",
  ]
  /// The error codes for a list of parts that the store cannot assemble.
  private static let partCodes: Set<String> = [
    "InvalidPart", "InvalidPartOrder", "EntityTooSmall", "EntityTooLarge", "MalformedXML",
  ]

  var status: Int
  var body: [UInt8] = []
  var etag = ""
  var contentRange = ""
  /// The region of the bucket, if the store has named it in a header.
  var bucketRegion = ""
  var retryAfter = Duration.zero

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

  private var code: String { element("Code") ?? "" }

  /// S3 can report a failure after it has sent the status 200. This replaces that status by the
  /// error's usual one, or by 500. The body of a GET is the object, so it can contain any text.
  mutating func detectLateError(of request: S3Request) {
    guard status == 200, request.method != "GET" else { return }
    let lacksResult: Bool = request.result.map { element($0) == nil } ?? false
    guard lacksResult || element("Error") != nil else { return }
    let statuses: [String: Int] = [
      "AccessDenied": 403, "NoSuchUpload": 404, "ConditionalRequestConflict": 409,
      "PreconditionFailed": 412, "NotImplemented": 501,
    ]
    status = Self.partCodes.contains(code) ? 400 : statuses[code] ?? 500
  }

  var isTransient: Bool {
    switch status {
    case 206: isTruncated
    case 408, 429, 500, 502...599: true
    default: status >= 400 && Self.transientCodes.contains(code)
    }
  }

  /// libcurl cannot detect this if a proxy has replaced or removed the length of the body.
  private var isTruncated: Bool {
    let numbers: [Int] = contentRange.split { !$0.isNumber }.compactMap { Int($0) }
    return numbers.count >= 2 && body.count <= numbers[1] - numbers[0]
  }

  /// Whether the store has explicitly refused a header of the request.
  var isUnsupported: Bool { status == 501 || status == 400 && code == "NotImplemented" }

  /// Whether the store may have refused a completion only because of its condition. Stores have
  /// various codes for a header that they do not support.
  var mayRefuseCondition: Bool { status == 501 || status == 400 && !Self.partCodes.contains(code) }
}

internal import Glibc
internal import KVBase
internal import KVClient
internal import KVCommandLine
internal import KVCurl
internal import KVLoop
internal import KVTLS

struct S3Request {
  var method: String
  /// The query is signed as it is written, so its parameters must be sorted and encoded, and each
  /// needs its `=`.
  var query = ""
  /// The names are in lowercase.
  var headers: [String: String] = [:]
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

/// Sends signed requests for one object, and retries them. Its calls block.
final class S3Client {
  /// The retry time until the first response, because a wrong endpoint should be reported soon.
  private static let firstRetryTime = Duration.seconds(10)
  private static let longestPauseMilliseconds: UInt32 = 5000
  /// The difference between the clocks from which it can be the reason for a refusal.
  private static let clockSkewSeconds: Int = 240

  let object: S3Object
  /// The number of times that any request was sent again.
  private(set) var retries = 0
  private var session = CurlSession()
  private var hasResponded = false
  /// The seconds by which the store's clock is ahead.
  private var clockOffset: Int = 0

  init(_ object: S3Object) { self.object = object }

  /// libcurl silently repeats a request if a reused connection closes without a response. After
  /// this call, the next request uses a new connection, so `retries` counts all its repetitions.
  func disconnect() { session = CurlSession() }

  /// Returns the first response that a retry would not change, which can be a refusal.
  func send(_ request: S3Request) throws(KVError) -> S3Response {
    let bodyHash = Crypto.sha256(request.body).hexadecimal
    var firstFailure: ContinuousClock.Instant?
    var attempts = 0
    var pause = UInt32(100)
    while true {
      let time: String = UTCTime.formatted("%Y%m%dT%H%M%SZ", at: signingTime)
      let headers = S3Signature.headers(of: request, for: object, bodyHash: bodyHash, time: time)
      let (response, failure) = attempt(request, headers: headers)
      if response.status != 0 { hasResponded = true }
      if failure == nil, !correctClock(after: response), !response.isTransient { return response }
      attempts += 1
      let reason = failure?.detail ?? describe(response)
      let began = firstFailure ?? .now
      let limit = hasResponded ? request.retryTime : Self.firstRetryTime
      guard attempts < object.maximumAttempts, .now + response.retryAfter < began + limit,
        failure?.isPermanent != true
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
      let requested = UInt32(response.retryAfter.components.seconds) * 1000
      usleep(1000 * (requested + UInt32.random(in: pause / 2...pause)))
      pause = min(2 * pause, Self.longestPauseMilliseconds)
    }
  }

  /// Adopts the store's time if it has refused a request and the clocks differ. Returns false
  /// otherwise. Stores differ in the error code that they give for that.
  private func correctClock(after response: S3Response) -> Bool {
    guard [400, 401, 403].contains(response.status), let date: Int = session.date,
      abs(date - signingTime) >= Self.clockSkewSeconds
    else { return false }
    clockOffset += date - signingTime
    return true
  }

  private var signingTime: Int { Int(SystemClock.wallMilliseconds() / 1000) + clockOffset }

  /// Returns the error for an unexpected response.
  func refusal(_ action: String, _ response: S3Response) -> KVError {
    KVError(
      .rejected, [401, 403].contains(response.status) ? .permissionDenied : .internal,
      "cannot \(action) \(object.name): \(describe(response))\(remedy(for: response))")
  }

  /// S3 refuses a request for the wrong region with the status 301 or 400.
  private func remedy(for response: S3Response) -> String {
    let region = response.element("Region") ?? response.bucketRegion
    let isName = (1...64).contains(region.utf8.count) && S3Object.encoded(region) == region
    if isName, region != object.region, (300...400).contains(response.status) {
      return "; the bucket is in another region, so set AWS_REGION=\(region) and check any"
        + " AWS_ENDPOINT_URL"
    }
    return (300..<400).contains(response.status)
      ? "; redirects are not followed, so check AWS_REGION and AWS_ENDPOINT_URL" : ""
  }

  /// Omits the rest of the body, in which S3 repeats the request with its session token.
  private func describe(_ response: S3Response) -> String {
    let parts = [
      "status \(response.status)", response.element("Code"), response.element("Message"),
      response.retryAfter > .zero ? "retry after \(response.retryAfter.components.seconds) s" : nil,
    ]
    var text = parts.compactMap { $0 }.joined(separator: ", ")
    for case let secret? in [object.sessionToken, object.secret] {
      text.replace(secret, with: "(hidden)")
    }
    return String(text.prefix(500))
  }

  private func attempt(_ request: S3Request, headers: [String]) -> (S3Response, CurlError?) {
    let options: [CurlOption] = [
      .method(request.method), .http1, .userAgent("kvctl"), .proxyForTLS,
      .authority(object.authorityFile), .connectTimeout(.seconds(10)),
      .stallTimeout(seconds: request.stallSeconds),
    ]
    var body: [UInt8] = []
    body.reserveCapacity(request.responseBytes)
    var failure: CurlError?
    do {
      try session.send(
        to: object.url + (request.query.isEmpty ? "" : "?" + request.query), headers: headers,
        body: ["PUT", "POST"].contains(request.method) ? request.body : nil, options
      ) { part in
        guard body.count + part.count <= request.responseBytes else { return false }
        body += part
        return true
      }
    } catch {
      if !error.isFromReceiver { failure = error }
    }
    var response = S3Response(
      status: session.status, body: body, etag: session.header("ETag"),
      contentRange: session.header("Content-Range"),
      bucketRegion: session.header("x-amz-bucket-region"),
      retryAfter: .seconds(max(0, Int32(clamping: session.retryAfterSeconds))))
    response.detectLateError(of: request)
    return (response, failure)
  }
}

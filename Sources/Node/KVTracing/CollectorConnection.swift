internal import KVBase
internal import KVCurl

/// Posts to an OTLP/HTTP collector, and keeps the connection open between posts. Only one thread
/// may use it.
struct CollectorConnection {
  /// The rest of a longer response is ignored.
  private static let responseBytes = 1024

  private let session = CurlSession()
  private let url: CollectorURL

  init(_ url: CollectorURL) { self.url = url }

  /// Blocks for at most `timeout`.
  func post(_ body: [UInt8], timeout: TimeAmount) -> ExportResult {
    var response: [UInt8] = []
    do {
      // The empty header avoids the wait for "100 Continue" before a large body.
      try session.send(
        to: url.text, headers: ["Content-Type: application/x-protobuf", "Expect:"],
        body: Bytes(body), [.userAgent("kvnode"), .timeout(timeout)]
      ) { part in
        response += part.prefix(Self.responseBytes - response.count)
        return true
      }
    } catch {
      return ExportResult(problem: error.summary)
    }
    return ExportResult(
      status: session.status, retryAfterSeconds: session.retryAfterSeconds, body: response)
  }
}

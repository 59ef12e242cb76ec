import KVCommandLine
import Testing

@testable import KVArchive

/// No test here sends a request.
@Suite struct S3Tests {
  private func object(_ name: String, _ more: [String: String] = [:]) throws -> S3Object {
    let credentials = ["AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "hush\n"]
    return try S3Object(name, environment: credentials.merging(more) { $1 })
  }

  @Test(arguments: [
    ("s3://b/k", [:], "https://b.s3.us-east-1.amazonaws.com/k"),
    ("s3://a.b/k", ["AWS_DEFAULT_REGION": "eu-west-1"], "https://s3.eu-west-1.amazonaws.com/a.b/k"),
    (
      "s3://b/k", ["AWS_REGION": "cn-north-1", "AWS_DEFAULT_REGION": "other"],
      "https://b.s3.cn-north-1.amazonaws.com.cn/k"
    ),
    (
      "s3://b/a b/+%=?é~", ["AWS_ENDPOINT_URL": "http://127.0.0.1:1/", "AWS_ENDPOINT_URL_S3": ""],
      "http://127.0.0.1:1/b/a%20b/%2B%25%3D%3F%C3%A9~"
    ),
    (
      "s3://b/k",
      ["AWS_ENDPOINT_URL": "http://127.0.0.1:1", "AWS_ENDPOINT_URL_S3": "https://127.0.0.1:2"],
      "https://127.0.0.1:2/b/k"
    ),
  ])
  func theURLFollowsTheEnvironment(name: String, more: [String: String], url: String) throws {
    #expect(try object(name, more).url == url)
    #expect(try object(name, more).secret == "hush")
  }

  @Test(arguments: [
    ("s3://", [:]), ("s3://b", [:]), ("s3://b/folder/", [:]), ("s3://b/../k", [:]),
    ("s3://id:hush@b/k", [:]), ("s3://b/" + String(repeating: "k", count: 1025), [:]),
    ("s3://b/k", ["AWS_ENDPOINT_URL": "http://id:hush@127.0.0.1"]),
    ("s3://b/k", ["AWS_ENDPOINT_URL": "127.0.0.1:1"]), ("s3://b/k", ["AWS_REGION": "a/b"]),
    ("s3://b/k", ["AWS_SESSION_TOKEN": "hush\r\nHost: other"]),
    ("s3://b/k", ["AWS_SECRET_ACCESS_KEY": ""]), ("s3://b/k", ["AWS_MAX_ATTEMPTS": "0"]),
  ])
  func invalidSettingsAreRefusedWithoutShowingSecrets(name: String, more: [String: String]) {
    let error = #expect(throws: UsageError.self) { try object(name, more) }
    #expect(error?.description.contains("hush") == false)
  }

  @Test(arguments: [
    ("https://store:443/base/", "store", "/base/b/k"), ("http://store:443", "store:443", "/b/k"),
    ("http://[::1]:80", "[::1]", "/b/k"), ("http://store:8080", "store:8080", "/b/k"),
  ])
  func theSignedHostOmitsOnlyTheDefaultPort(endpoint: String, host: String, path: String) throws {
    let parsed = try object("s3://b/k", ["AWS_ENDPOINT_URL": endpoint])
    #expect(parsed.host == host && parsed.path == path)
  }

  @Test func thePartsHoldTerabytesWithinTheLimitsOfS3() {
    let sizes = (1...S3Upload.maximumParts).map(S3Upload.bytes(ofPart:))
    #expect(Set(sizes.prefix(5000)) == [16 << 20])
    #expect(sizes.max() == 2 << 30)
    #expect(sizes.reduce(0, +) > 3_000_000_000_000)
  }

  @Test(arguments: [
    (200, "<Done xmlns=\"x\"></Done>", false), (200, "  ", true), (503, "", true), (501, "", false),
    (200, "<Error><Code>InternalError</Code></Error>", true),
    (200, "<Error><Code>InvalidPart</Code></Error>", false),
    (400, "<Error><Code>RequestTimeout</Code></Error>", true), (403, "", false), (307, "", false),
    (409, "", false), (400, "<Error><Code>BadDigest</Code></Error>", true),
    (400, "<Error><Code>XAmzContentSHA256Mismatch</Code></Error>", true),
    (400, "<Error><Code>Throttling</Code></Error>", true), (429, "", true),
    (403, "<Error><Code>RequestTimeTooSkewed</Code></Error>", true),
    (400, "<Error><Code>InvalidArgument</Code></Error>", false),
    (200, "<Error><Code>Unheard</Code></Error>", true),
    (200, "<Error><Code>PreconditionFailed</Code></Error>", false),
  ])
  func onlyTransientFailuresAreRetried(status: Int, body: String, isRetried: Bool) {
    var response = S3Response(status: status, body: Array(body.utf8))
    response.detectLateError(of: S3Request(method: "POST", result: "Done"))
    #expect(response.isTransient == isRetried)
  }

  @Test(arguments: [(200, "", false), (206, "bytes 1-36/99", false), (206, "bytes 1-37/99", true)])
  func aDownloadIsRetriedIfItIsShortButNotForItsText(status: Int, range: String, isRetried: Bool) {
    let body: [UInt8] = Array("<Error><Code>SlowDown</Code></Error>".utf8)
    var response = S3Response(status: status, body: body, contentRange: range)
    response.detectLateError(of: .header)
    #expect(response.isTransient == isRetried)
  }
}

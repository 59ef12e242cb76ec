import KVBase
import KVClient
import KVCommand
import KVHTTP
import KVWire
import Testing

@testable import KVHTTPAPI

private func request(
  _ line: String, _ headers: Headers = [], isEncrypted: Bool = false
) -> HTTPRequest {
  let parts = line.split(maxSplits: 2) { $0 == " " || $0 == "?" }.map { String($0) }
  return HTTPRequest(
    method: parts[0], path: parts[1], query: parts.count > 2 ? parts[2] : "", headers: headers,
    isEncrypted: isEncrypted, isLoopback: true, remote: "127.0.0.1:1")
}

private func arguments(_ line: String, _ headers: Headers = []) throws -> Arguments {
  let (route, segments) = try Route.select(request(line, headers), from: HTTPAPI.routes)
  return try Arguments(request(line, headers), route, segments)
}

/// The status of the problem that `body` throws, or 200.
private func status<Value>(_ body: () throws -> Value) -> UInt32 {
  do {
    _ = try body()
    return 200
  } catch {
    return Problem(error).response.status
  }
}

@Suite struct RequestTests {
  @Test func keysKeepTheirBytes() throws {
    #expect(try arguments("GET /v1/kv/a/b//c+/").bytes(.key) == "b//c+/")
    #expect(
      try arguments("HEAD /v1/kv/a/%00%fF%2F%2525").bytes(.key) == Bytes([0, 255] + "/%25".utf8))
    #expect(try arguments("GET /v1/kv/a?prefix=a+b%2B=").bytes(.prefix) == "a b+=")
  }

  @Test(arguments: [
    ("GET /v1/nothing", 404), ("GET /v1/txn/a/b", 404), ("POST /v1/kv/a/b", 405),
    ("OPTIONS /v1/kv/a/b", 405), ("PUT /v1/kv/a", 405), ("GET /v1/kv/a/%f", 400),
    ("GET /v1/kv/a/%zz", 400), ("PUT /v1/kv/a/b?tll=1", 400), ("PUT /v1/kv/a/b?ttl=1&ttl=2", 400),
    ("GET /v1/kv/a/b?key=c", 400), ("PUT /v1/kv/a/b?ttl=1", 200),
  ])
  func malformedTargetsAreRefused(line: String, expected: Int) {
    #expect(status { try arguments(line) } == expected)
  }

  @Test func guaranteesAreNeverIgnored() {
    #expect(status { try arguments("POST /v1/leases/a", [("idempotency-key", "x")]) } == 400)
    #expect(status { try arguments("POST /v1/append/a/b", [("if-match", "*")]) } == 400)
    #expect(status { try arguments("POST /v1/sagas", [("idempotency-key", "x")]) } == 200)
  }

  @Test func onlyWholeBodiesAreAccepted() throws {
    func check(_ headers: Headers) -> UInt32 {
      let put = request("PUT /v1/kv/a/b", headers)
      return status { try Route.select(put, from: HTTPAPI.routes).0.checkContent(put) }
    }
    #expect(check([("content-range", "bytes 6-10/11")]) == 400)
    #expect(check([("content-encoding", "gzip")]) == 415)
    #expect(check([("content-encoding", "identity")]) == 200)
  }

  @Test func onlyJSONLosesItsByteOrderMark() throws {
    func decode(_ line: String, _ body: [UInt8]) throws -> [UInt8] {
      try Route.select(request(line), from: HTTPAPI.routes).0.decode(body)
    }
    let marked = Array("\u{FEFF}{}".utf8)
    #expect(try decode("POST /v1/txn/a", marked) == Array("{}".utf8))
    #expect(try decode("POST /v1/txn/a", [0xFF, 0xFE, 0x7B, 0, 0x7D, 0]) == Array("{}".utf8))
    #expect(try decode("PUT /v1/kv/a/b", marked) == marked)
  }

  @Test func conditionsOfWrites() throws {
    func condition(_ headers: Headers) throws -> KVCommand.Condition {
      try RecordRoutes.condition(arguments("PUT /v1/kv/a/b", headers))
    }
    #expect(try condition([]) == .always)
    #expect(try condition([("if-match", "\"7\"")]) == .ifVersion(LogIndex(7)))
    #expect(try condition([("if-match", "*")]) == .ifPresent)
    #expect(try condition([("if-none-match", "*")]) == .ifAbsent)
    for tag in ["", "7", "171", "\"0\"", "W/\"7\"", "\"7\", \"8\""] {
      #expect(status { try condition([("if-match", tag)]) } == 422)
    }
    #expect(status { try condition([("if-match", "*"), ("if-none-match", "*")]) } == 422)
  }

  @Test(arguments: [
    ("origin", "http://127.0.0.1:8", true), ("origin", "http://127.0.0.1:9", false),
    ("origin", "https://127.0.0.1:8", false), ("origin", "null", false),
    ("sec-fetch-site", "none", true), ("sec-fetch-site", "same-origin", true),
    ("sec-fetch-site", "same-site", false), ("sec-fetch-site", "cross-site", false),
  ])
  func otherOriginsAreRefused(name: String, value: String, isAccepted: Bool) {
    let sent = request("GET /v1/keyspaces", [("host", "127.0.0.1:8"), (name, value)])
    #expect(status { try BrowserGuard.checkOrigin(sent) } == (isAccepted ? 200 : 403))
  }

  @Test(arguments: [
    ("127.0.0.1:8", true), ("[::1]:8", true), ("localhost", true), ("kv-0.kv.data.svc:8", true),
    ("page.example:8", false), ("127.0.0.1.example", false), ("localhost.example", false),
    ("example.", false), ("db.example:8", true), ("DB.Example.:8", true), ("a.db.example", false),
  ])
  func publicNamesNeedTLS(host: String, isAccepted: Bool) {
    let line = "GET /v1/keyspaces"
    let headers = [(name: "host", value: host)]
    for isEncrypted in [false, true] {
      let sent = request(line, headers, isEncrypted: isEncrypted)
      let found = status { try BrowserGuard.checkHost(sent, names: ["db.example"]) }
      #expect(found == (isAccepted || isEncrypted ? 200 : 403))
    }
  }

  @Test func jsonIsBoundedBeforeItIsParsed() {
    func check(_ text: String) -> UInt32 {
      status { try JSONBody.check(Array(text.utf8)) }
    }
    func nested(_ depth: Int) -> String {
      String(repeating: "[", count: depth) + String(repeating: "]", count: depth)
    }
    func list(_ elements: Int) -> String {
      "[0" + String(repeating: ",0", count: elements - 2) + "]"
    }
    #expect(
      [check(nested(16)), check(nested(17)), check(""), check("{}x")] == [200, 400, 400, 400])
    #expect([check(list(8192)), check(list(8193))] == [200, 413])
    let padded = String(repeating: " ", count: 1 << 18) + list(5000)
    #expect(check(padded) == 200)
  }

  @Test func batchKeysAreTextOrBase64() throws {
    let body = #"{"keys": ["a", {"key": "AP8=", "key_base64": true}, {"key": "b"}]}"#
    #expect(try ListRoutes.keys(Array(body.utf8)) == ["a", Bytes([0, 255]), "b"])
    for body in [#"{"keys": []}"#, #"{"keys": [1]}"#, #"{"keys": ["a"], "keys": ["b"]}"#, "[]"] {
      #expect(status { try ListRoutes.keys(Array(body.utf8)) } == 422)
    }
  }

  @Test func aPartialChangeOfASetIsNeverRejected() {
    let refusal = KVError(.rejected, .unavailable, "no quorum")
    let timeout = KVError(.unknown, .deadlineExceeded, "no response")
    #expect(SetRoutes.failure([], confirmed: 3, of: 3) == nil)
    #expect(SetRoutes.failure([refusal], confirmed: 0, of: 3)?.outcome == .rejected)
    #expect(SetRoutes.failure([refusal, timeout], confirmed: 0, of: 3)?.outcome == .unknown)
    let partial: KVError? = SetRoutes.failure([refusal], confirmed: 2, of: 3)
    #expect(partial?.outcome == .unknown)
    #expect(partial?.message.hasPrefix("only 2 of 3 changes are confirmed") == true)
  }

  @Test(arguments: [
    #""level": "one""#, #""mode": "ap", "pinned": true"#, #""mode": "AP""#, #""pinned": 1"#,
  ])
  func contradictoryKeyspacesAreRefused(fields: String) {
    #expect(
      status { try KeyspaceRoutes.creation(Array(#"{"name": "a", \#(fields)}"#.utf8)) } == 422)
  }

  @Test(arguments: [KVError.Kind.unavailable, .permissionDenied, .aborted, .resourceExhausted])
  func anUnknownOutcomeNeverLooksLikeARefusal(kind: KVError.Kind) {
    var error = KVError(.unknown, kind, "")
    error.retryAfter = .milliseconds(1500)
    #expect(Problem(error).response.status == 504)
    #expect(Problem(error).json["outcome"] == .text("unknown"))
    #expect(Problem(error).headers.isEmpty)
    error.outcome = .rejected
    #expect(Problem(error).response.status < 504)
    #expect(Problem(error).headers.map(\.value) == ["2"])
  }
}

@Suite struct OpenAPITests {
  @Test func referencesAndSchemasMatch() {
    let text = OpenAPIDocument.json(HTTPAPI.routes).line
    let used = text.split(separator: "\"").filter { $0.hasPrefix("#/components/schemas/") }
    let defined = Components.schemas.map { "#/components/schemas/\($0.key)" }
    #expect(Set(used.map { String($0) }) == Set(defined))
  }

  @Test func routesDeclareTheirPathParametersFirst() {
    #expect(Set(HTTPAPI.routes.map(\.name)).count == HTTPAPI.routes.count)
    for route in HTTPAPI.routes {
      let inPath = route.path.split(separator: "/").filter { $0.hasPrefix("{") }.map { String($0) }
      let declared = route.parameters.prefix { $0.place == .path || $0.place == .restOfPath }
      #expect(inPath == declared.map { "{\($0.name)}" })
      #expect(Set(route.parameters.map(\.name)).count == route.parameters.count)
    }
  }

  @Test(arguments: [
    ("GET /v1/kv/a/b", true), ("PUT /v1/kv/a/b", false), ("GET /v1/locks/a/b", false),
  ])
  func aLevelIsRecommendedOnlyOnRoutesThatAcceptIt(line: String, isKept: Bool) throws {
    let failure = Failure(.unavailable, .noQuorum, notStarted: true, "retry")
    let kept = "retry, or use level stale (consistency=stale)"
    var problem = Problem(KVError(.rejected, failure.advising(.useLevelStale)))
    problem.fitAdvice(to: try Route.select(request(line), from: HTTPAPI.routes).0)
    #expect(problem.json["detail"] == .text(isKept ? kept : "retry"))
  }

  @Test(arguments: [
    (Remedy.raiseMaximumAge, "raise max_age, or omit it and use consistency=stale"),
    (.omitMaximumAge, "omit max_age and use consistency=stale, or retry once there is a leader"),
    (.startSession, "set KV-Session to 'new'"),
    (
      .passContext,
      "to supersede only the values that you have read, pass the context of that read in the"
        + " header KV-Context"
    ),
  ])
  func onlyTheRemedyNamesParametersInsteadOfFlags(remedy: Remedy, expected: String) {
    let failure = Failure(.unavailable, .none, notStarted: true, "key ' --max-age'")
    let problem = Problem(KVError(.rejected, failure.advising(remedy)))
    #expect(problem.json["detail"] == .text("key ' --max-age'; \(expected)"))
  }
}

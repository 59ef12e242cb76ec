internal import KVBase
internal import KVClient
package import KVFrontEnd
package import KVHTTP
package import KVLoop
internal import KVNodeContract
internal import KVWire

/// The routes of `--http-api`. It translates each request into calls of a client that has the
/// caller's rights. See docs/guides/http-api.md.
package struct HTTPAPI: HTTPService {
  static let routes: [Route] = [
    RecordRoutes.all, ListRoutes.all, [PrefixRoute.route, TransactionRoute.route], SagaRoutes.all,
    TaskRoutes.all, SetRoutes.all,
    LeaseRoutes.all, LockRoutes.all, [WatchRoute.route], HistoryRoutes.all, KeyspaceRoutes.all,
  ].flatMap { $0 }

  private static let documentPath = "/openapi.json"
  private static let document = HTTPResponse(json: OpenAPIDocument.json(routes))

  private let frontEnd: FrontEnd
  /// A scan holds a page of up to 2 MiB from each partition, and a batch read 32 values of 1 MiB.
  private let scans = RequestGate("scans and batch reads", limit: 6)
  private let streams = StreamQuotas()

  package init(frontEnd: FrontEnd) { self.frontEnd = frontEnd }

  package func serves(_ path: String) -> Bool {
    path.utf8.starts(with: "/v1/".utf8) || path == Self.documentPath
  }

  package func admit(_ request: HTTPRequest, on loop: EventLoop) -> HTTPAdmission {
    do {
      try BrowserGuard.checkOrigin(request)
      if request.path == Self.documentPath {
        guard request.method == "GET" || request.method == "HEAD" else {
          throw Problem.wrongMethod(allowed: ["GET"])
        }
        return .respond(Self.document)
      }
      let (route, segments) = try Route.select(request, from: Self.routes)
      let user = try authenticate(request)
      if user.token == nil { try BrowserGuard.checkHost(request, names: frontEnd.hostNames) }
      try route.checkContent(request)
      let client = try frontEnd.client(for: user, on: loop)
      let parsed = Result { try Arguments(request, route, segments) }
      let wait = try? parsed.get().duration(.wait, atMost: APILimits.longestWait)
      let waits = (wait ?? .zero) > .zero
      // A poll that cannot wait must still renew its place in the queue.
      let hasTicket = waits && (try? parsed.get().bytes(LockRoutes.ticket)) != nil
      let respond = { self.handler(route, client, user: user.name, $0) }
      return .accept(
        bodyLimit: route.body?.limit ?? 0, isEssential: route.isEssential, waits: waits,
        withoutWait: hasTicket ? respond(parsed.map { $0.removing(.wait) }) : nil,
        handler: respond(parsed))
    } catch {
      return .respond(Problem(error).response)
    }
  }

  private func handler(
    _ route: Route, _ client: Client, user: String, _ parsed: Result<Arguments, any Error>
  )
    -> HTTPAdmission.Handler
  {
    { body in
      do {
        let arguments = try parsed.get()
        let call = Call(
          client: client, arguments: arguments, body: try route.decode(body), frontEnd: frontEnd,
          user: user, streams: streams)
        let gate = try route.isScan || WatchRoute.startsWithPage(route, arguments) ? scans : nil
        try await gate?.enter(for: UserID(name: user), within: try call.options().timeout)
        defer { gate?.leave(for: UserID(name: user)) }
        return try await route.handler(call)
      } catch {
        var problem = Problem(error)
        problem.fitAdvice(to: route)
        return problem.response
      }
    }
  }

  package func refusal(status: UInt32, message: String) -> HTTPResponse {
    let code: Problem.Code =
      switch status {
      case 413, 431: .tooLarge
      case 500...: .unavailable
      default: .malformedRequest
      }
    return Problem(code, message, status: status).response
  }

  /// A browser repeats Basic credentials by itself, so only the scheme Bearer is accepted.
  private func authenticate(_ request: HTTPRequest) throws(Problem) -> FrontEndUser {
    var token: AccessToken?
    if let words = request.authorization?.utf8.split(separator: UInt8(ascii: " ")),
      words.count == 2, words[0].map({ $0 | 0x20 }).elementsEqual("bearer".utf8)
    {
      token = AccessToken(Bytes(Array(words[1])))
    }
    do {
      return try frontEnd.authenticate(
        token, isConfidential: request.isEncrypted || request.isLoopback, remote: request.remote,
        action: "http")
    } catch {
      switch error.kind {
      case .noCredentials:
        throw Problem(
          .unauthenticated, "authentication required: send 'Authorization: Bearer TOKEN'")
      case .invalidCredentials: throw Problem(.unauthenticated, error.message)
      case .notConfidential: throw Problem(.permissionDenied, error.message)
      case .notReady: throw Problem(.unavailable, error.message)
      }
    }
  }
}

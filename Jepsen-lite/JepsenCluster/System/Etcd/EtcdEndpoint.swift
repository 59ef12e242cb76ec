internal import KVBase
internal import KVLoop

/// A connection to the JSON API of one etcd node, or of the etcd port of `kvnode`.
struct EtcdEndpoint: Sendable {
  enum Result: Sendable {
    case response(JSON)
    /// The request was not sent or was invalid, so it did not take effect.
    case refused(String)
    case unknown(String)
  }

  private let connection: HTTPConnection
  private let headers: [String]

  init(_ connection: HTTPConnection, token: String?) {
    self.connection = connection
    headers = ["Content-Type: application/json"] + (token.map { ["Authorization: \($0)"] } ?? [])
  }

  init(loop: EventLoop, port: UInt16) {
    self.init(HTTPConnection(loop: loop, port: port), token: nil)
  }

  var port: UInt16 { connection.port }

  func close() { connection.close() }

  func request(_ path: String, _ body: String, _ timeout: Duration) async -> Result {
    switch await connection.request("POST", path, headers: headers, body: body, within: timeout) {
    case .notSent(let why): return .refused(why)
    case .noResponse(let why): return .unknown(why)
    case .response(let response):
      let status = response.status
      guard let answer = try? JSON(parsing: response.body) else {
        return .unknown("HTTP status \(status) with a body that is not JSON")
      }
      if status == 200 { return .response(answer) }
      let message = answer["message"]?.text ?? answer["error"]?.text ?? "status \(status)"
      // Code 3 is "invalid argument". After any other error, the request may still take effect.
      return answer["code"]?.integer == 3 ? .refused(message) : .unknown(message)
    }
  }
}

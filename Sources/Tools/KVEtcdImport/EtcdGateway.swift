internal import KVBase
internal import KVClient
internal import KVCurl

/// A blocking client of etcd's JSON gateway, which sends each message as one line.
final class EtcdGateway {
  /// A longer message ends its request with `Oversized`.
  private static let messageBytes = 64 << 20

  struct Oversized: Error, CustomStringConvertible {
    var description: String { "a response of etcd exceeds \(messageBytes >> 20) MiB" }
  }

  /// Splits a response into messages.
  private final class Receiver {
    let handle: (JSON) throws -> Bool
    var lines = JSONSplitter(.lines, maximumBytes: messageBytes)
    /// Set once no further message is needed.
    var result: Result<Void, any Error>?

    init(_ handle: @escaping (JSON) throws -> Bool) { self.handle = handle }

    func add(_ bytes: [UInt8], isLast: Bool) {
      guard result == nil else { return }
      lines.add(bytes, isLast: isLast)
      do {
        while result == nil, let line = try lines.next() {
          guard !line.isOversized else { throw Oversized() }
          guard let message = try? JSON(parsing: line.bytes) else {
            throw KVError.unexpected("'\(String(decoding: line.bytes.prefix(200), as: UTF8.self))'")
          }
          try check(message)
          if try !handle(message) { result = .success(()) }
        }
      } catch {
        result = .failure(error)
      }
    }

    private func check(_ message: JSON) throws {
      guard case .text(let text)? = message["message"] ?? message["error"]?["message"] else {
        return
      }
      let denials = ["auth token", "authentication failed", "permission denied", "user name"]
      let kind: KVError.Kind = denials.contains { text.contains($0) } ? .permissionDenied : .aborted
      throw KVError(.rejected, kind, "etcd refused a request: \(text.prefix(500))")
    }
  }

  private let session = CurlSession()
  private let endpoint: EtcdEndpoint
  /// The header with the user's token, or an empty string.
  private var authorization = ""

  init(_ endpoint: EtcdEndpoint) throws {
    self.endpoint = endpoint
    try authenticate()
  }

  /// Returns the response to a unary call.
  func call(_ path: String, _ request: KeyValuePairs<String, JSON>) throws -> JSON {
    var response = JSON.null
    let keep = { (message: JSON) -> Bool in
      response = message
      return false
    }
    do {
      try stream(path, request, keep)
    } catch let error as KVError where error.kind == .permissionDenied && !authorization.isEmpty {
      // A token can expire during a long import.
      try authenticate()
      try stream(path, request, keep)
    }
    guard response["header"] != nil else { throw KVError.unexpected("a message without a header") }
    return response
  }

  private func authenticate() throws {
    guard let user = endpoint.user else { return }
    authorization = ""
    let response = try call(
      "auth/authenticate", ["name": .text(user.name), "password": .text(user.password)])
    guard case .text(let token)? = response["token"], token.utf8.allSatisfy({ $0 > 32 })
    else { throw KVError.unexpected("an invalid token") }
    authorization = "Authorization: \(token)"
  }

  /// Passes messages to `receive` until it returns false. An earlier end is an error.
  func stream(
    _ path: String, _ request: KeyValuePairs<String, JSON>,
    _ receive: @escaping (JSON) throws -> Bool
  ) throws {
    let receiver = Receiver(receive)
    // The empty header avoids the wait for "100 Continue" before a large body.
    let headers = ["Content-Type: application/json", authorization, "Expect:"].filter { $0 != "" }
    let options: [CurlOption] = [
      .http1, .timeout(endpoint.timeout), .authority(endpoint.authorityFile),
      .identity(certificate: endpoint.certificateFile, key: endpoint.keyFile),
    ]
    var failure: CurlError?
    do {
      try session.send(
        to: "\(endpoint.url)/v3/\(path)", headers: headers, body: Bytes(JSON.object(request).line),
        options
      ) { part in
        receiver.add(part, isLast: false)
        return receiver.result == nil
      }
      receiver.add([], isLast: true)
    } catch {
      failure = error
    }
    try receiver.result?.get()
    if receiver.result != nil, session.status == 200 { return }
    guard let failure else { throw KVError.unexpected("status \(session.status) without a result") }
    throw KVError(
      .rejected, .unavailable, "cannot read from etcd at \(endpoint.url): \(failure.detail)")
  }
}

extension KVError {
  static func unexpected(_ response: String) -> KVError {
    KVError(.rejected, .internal, "unexpected response from etcd's JSON gateway: \(response)")
  }
}

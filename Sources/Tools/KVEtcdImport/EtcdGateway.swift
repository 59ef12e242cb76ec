internal import CCurl
internal import KVBase
internal import KVClient

/// A blocking client of etcd's JSON gateway, which sends each message as one line.
@safe final class EtcdGateway {
  /// A longer message ends its request with `Oversized`.
  private static let messageBytes = 64 << 20

  struct Oversized: Error, CustomStringConvertible {
    var description: String { "a response of etcd exceeds \(messageBytes >> 20) MiB" }
  }

  /// Splits a response into messages.
  private final class Receiver {
    let handle: (JSON) throws -> Bool
    var line: [UInt8] = []
    /// Set once no further message is needed.
    var result: Result<Void, any Error>?

    init(_ handle: @escaping (JSON) throws -> Bool) { self.handle = handle }

    func add(_ bytes: [UInt8]) {
      let parts = bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
      for (index, part) in parts.enumerated() {
        if index > 0 { endLine() }
        line += part
      }
      if line.count > messageBytes { result = result ?? .failure(Oversized()) }
    }

    func endLine() {
      defer { line = [] }
      guard result == nil, !line.isEmpty else { return }
      do {
        guard let message = try? JSON(parsing: line) else {
          throw KVError.unexpected("'\(String(decoding: line.prefix(200), as: UTF8.self))'")
        }
        try check(message)
        if try !handle(message) { result = .success(()) }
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

  private let handle = unsafe curl_easy_init()
  private let endpoint: EtcdEndpoint
  /// The header with the user's token, or an empty string.
  private var authorization = ""

  init(_ endpoint: EtcdEndpoint) throws {
    self.endpoint = endpoint
    try authenticate()
  }

  deinit { unsafe curl_easy_cleanup(handle) }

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
    var failure = [CChar](repeating: 0, count: Int(CURL_ERROR_SIZE))
    var status = 0
    let code = unsafe kv_curl_post_json(
      handle, "\(endpoint.url)/v3/\(path)", JSON.object(request).line, authorization,
      endpoint.authorityFile, endpoint.certificateFile, endpoint.keyFile,
      Int(endpoint.timeout.milliseconds), &status, &failure,
      Unmanaged.passUnretained(receiver).toOpaque()
    ) { data, _, count, context in
      guard let context = unsafe context else { return 0 }
      let receiver = unsafe Unmanaged<Receiver>.fromOpaque(context).takeUnretainedValue()
      receiver.add(unsafe Array(UnsafeRawBufferPointer(start: data, count: count)))
      return receiver.result == nil ? count : 0
    }
    if code == CURLE_OK { receiver.endLine() }
    try receiver.result?.get()
    if receiver.result != nil, status == 200 { return }
    guard code != CURLE_OK else { throw KVError.unexpected("status \(status) without a result") }
    let detail = failure.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }
    throw KVError(
      .rejected, .unavailable,
      "cannot read from etcd at \(endpoint.url): \(String(decoding: detail, as: UTF8.self))")
  }
}

extension KVError {
  static func unexpected(_ response: String) -> KVError {
    KVError(.rejected, .internal, "unexpected response from etcd's JSON gateway: \(response)")
  }
}

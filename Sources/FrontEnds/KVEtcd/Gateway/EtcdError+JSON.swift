internal import KVBase
internal import KVEtcdWire
internal import KVWire

extension EtcdError {
  var http: (status: UInt32, phrase: String) {
    switch code {
    case .invalidArgument, .failedPrecondition, .outOfRange: (400, "Bad Request")
    case .unauthenticated: (401, "Unauthorized")
    case .permissionDenied: (403, "Forbidden")
    case .notFound: (404, "Not Found")
    case .cancelled: (408, "Request Timeout")
    case .alreadyExists, .aborted: (409, "Conflict")
    case .resourceExhausted: (429, "Too Many Requests")
    case .ok, .unknown, .internal, .dataLoss: (500, "Internal Server Error")
    case .unimplemented: (501, "Not Implemented")
    case .unavailable: (503, "Service Unavailable")
    case .deadlineExceeded: (504, "Gateway Timeout")
    }
  }

  /// Has the members of both versions of grpc-gateway, because builds of etcd 3.5 use either.
  func json(inStream: Bool) -> JSON {
    let number = JSON.integer(Int64(code.rawValue))
    let text = JSON.text(message)
    guard inStream else { return .object(["error": text, "code": number, "message": text]) }
    let details = JSON.object([
      "grpc_code": number, "http_code": .integer(Int64(http.status)), "message": text,
      "http_status": .text(http.phrase), "code": number,
    ])
    return .object(["error": details])
  }
}

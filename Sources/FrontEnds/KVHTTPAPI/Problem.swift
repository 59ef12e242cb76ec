internal import KVBase
internal import KVClient
internal import KVHTTP
internal import KVJSONForms
internal import KVSaga
internal import KVWire

/// An error response in the format of RFC 9457.
struct Problem: Error {
  enum Code: String, CaseIterable {
    case malformedRequest = "malformed_request"
    case unauthenticated
    case permissionDenied = "permission_denied"
    case keyNotFound = "key_not_found"
    case notFound = "not_found"
    case alreadyExists = "already_exists"
    case aborted
    case outOfRange = "out_of_range"
    case scanExpired = "scan_expired"
    case conditionFailed = "condition_failed"
    case tooLarge = "too_large"
    case invalidArgument = "invalid_argument"
    case resourceExhausted = "resource_exhausted"
    case `internal`
    case unimplemented
    case unavailable
    case deadlineExceeded = "deadline_exceeded"

    fileprivate var status: UInt32 {
      switch self {
      case .malformedRequest: 400
      case .unauthenticated: 401
      case .permissionDenied: 403
      case .keyNotFound, .notFound: 404
      case .alreadyExists, .aborted, .outOfRange: 409
      case .scanExpired: 410
      case .conditionFailed: 412
      case .tooLarge: 413
      case .invalidArgument: 422
      case .resourceExhausted: 429
      case .internal: 500
      case .unimplemented: 501
      case .unavailable, .deadlineExceeded: 503
      }
    }

    fileprivate init(_ kind: KVError.Kind) {
      self =
        switch kind {
        case .invalidArgument: .invalidArgument
        case .notFound: .notFound
        case .alreadyExists: .alreadyExists
        case .conditionFailed: .conditionFailed
        case .outOfRange: .outOfRange
        case .aborted: .aborted
        case .scanExpired: .scanExpired
        case .unavailable, .cancelled: .unavailable
        case .resourceExhausted: .resourceExhausted
        case .deadlineExceeded: .deadlineExceeded
        case .permissionDenied: .permissionDenied
        case .unimplemented: .unimplemented
        case .internal: .internal
        }
    }
  }

  static let mediaType = "application/problem+json"

  private static let titles: [UInt32: String] = [
    400: "Bad Request", 401: "Unauthorized", 403: "Forbidden", 404: "Not Found",
    405: "Method Not Allowed", 409: "Conflict", 410: "Gone", 412: "Precondition Failed",
    413: "Content Too Large", 415: "Unsupported Media Type", 422: "Unprocessable Content",
    429: "Too Many Requests", 431: "Request Header Fields Too Large", 500: "Internal Server Error",
    501: "Not Implemented",
    503: "Service Unavailable", 504: "Gateway Timeout",
  ]
  /// A message can quote a whole field of the request.
  private static let detailBytes = 1024

  private let code: Code
  private var detail: String
  private var status: UInt32
  private var outcome = KVError.Outcome.rejected
  private var isPermanent = false
  /// The consistency levels that the request could have chosen.
  private var levels: [String] = []
  private var remedy: Remedy?
  private var floor: Int64?
  private var scanToken: Bytes?
  private var failedOperation: KVError.FailedOperation?
  var currentVersion: UInt64?
  /// The saga that the request tried to start.
  var saga: SagaSubmission?
  var headers: Headers = []

  init(_ code: Code, _ detail: String, status: UInt32? = nil) {
    self.code = code
    self.detail = String(decoding: detail.utf8.prefix(Self.detailBytes), as: UTF8.self)
    self.status = status ?? code.status
    if code == .unauthenticated { headers = [("WWW-Authenticate", "Bearer")] }
  }

  init(_ error: any Error) {
    switch error {
    case let problem as Problem: self = problem
    case let problem as SagaProblem: self.init(.invalidArgument, problem.description)
    case let refusal as BrowserGuard.Refusal: self.init(.permissionDenied, refusal.message)
    case let error as KVError: self.init(call: error)
    default: self.init(call: KVError(.unknown, .internal, "\(error)"))
    }
  }

  private init(call error: KVError) {
    self.init(Code(error.kind), error.message)
    outcome = error.outcome
    isPermanent = error.isAtFixedLimit || error.isPermanentConflict
    currentVersion = error.currentVersion
    remedy = error.remedy
    floor = error.revisionFloor
    scanToken = error.scanToken.map { Bytes($0) }
    failedOperation = error.failedOperation
    if outcome == .unknown {
      // Clients and proxies assume that a request with status 4xx or 503 had no effect.
      if code != .internal { status = 504 }
    } else if let (seconds, fraction) = error.retryAfter?.components {
      headers = [("Retry-After", "\(max(1, seconds + (fraction > 0 ? 1 : 0)))")]
    }
  }

  static func invalid(_ detail: String) -> Problem { Problem(.invalidArgument, detail) }

  static func wrongMethod(allowed: [String]) -> Problem {
    let list = allowed.flatMap { $0 == "GET" ? [$0, "HEAD"] : [$0] }.joined(separator: ", ")
    var problem = Problem(.malformedRequest, "method not allowed: use \(list)", status: 405)
    problem.headers = [("Allow", list)]
    return problem
  }

  mutating func fitAdvice(to route: Route) {
    levels = Consistency.allCases.map(\.name).filter(route.accepts)
  }

  private var fittedDetail: String {
    remedy?.fitting(detail, toLevels: levels, forHTTP: true) ?? detail
  }

  /// Whether the same request may succeed later. `outcome` tells whether repeating it is safe.
  private var isRetryable: Bool {
    switch code {
    case .resourceExhausted, .aborted: !isPermanent
    case .unavailable, .deadlineExceeded: true
    default: false
    }
  }

  var json: JSON {
    var members: [JSON.Member] = [
      .init("title", .text(Self.titles[status] ?? "Error")),
      .init("status", .unsigned(UInt64(status))), .init("code", .text(code.rawValue)),
      .init("outcome", .text(outcome.rawValue)), .init("detail", .text(fittedDetail)),
      .init("retryable", .bool(isRetryable)),
    ]
    if let currentVersion { members.append(.init("current_version", .unsigned(currentVersion))) }
    if let failedOperation { members.append(failedOperation.member(Call.form)) }
    if let floor { members.append(.init("floor", .integer(floor))) }
    if let scanToken { members.append(.init("next", .text(scanToken.hexadecimal))) }
    if let saga { members.append(.init("saga_id", .text(saga.id))) }
    if let existed = saga?.existed { members.append(.init("saga_existed", .bool(existed))) }
    return .object(members)
  }

  var response: HTTPResponse {
    HTTPResponse(status: status, type: Self.mediaType, headers: headers, json: json)
  }
}

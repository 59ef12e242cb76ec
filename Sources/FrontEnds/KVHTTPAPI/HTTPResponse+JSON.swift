internal import KVBase
internal import KVFrontEnd
internal import KVHTTP
internal import KVLoop

typealias Headers = [(name: String, value: String)]

extension HTTPResponse {
  init(status: UInt32 = 200, type: String = "application/json", headers: Headers = [], json: JSON) {
    var body: [UInt8] = []
    json.write(into: &body)
    body.append(UInt8(ascii: "\n"))
    self.init(status: status, type: type, headers: headers + BrowserGuard.headers, body: body)
  }

  /// Encodes a response that can have megabytes of values outside the port's event loop, which also
  /// serves other users. If the request budget has no room for the wait, it is encoded at once.
  init(headers: Headers = [], records json: JSON, for call: Call) async throws {
    let bytes = json.textBytes
    let memory = RequestBudget.Reservation(in: call.frontEnd.budget)
    defer { memory.release() }
    let waits = bytes > APILimits.smallPageBytes && memory.admit(bytes)
    self = try await ParserExecutor.run(bodyBytes: waits ? bytes : 0) {
      HTTPResponse(headers: headers, json: json)
    }
  }
}

extension JSON {
  /// The size of the strings before they are escaped.
  fileprivate var textBytes: Int {
    switch self {
    case .text(let text), .encoded(let text): text.utf8.count
    case .array(let values): values.reduce(0) { $0 + $1.textBytes }
    case .object(let members): members.reduce(0) { $0 + $1.value.textBytes }
    case .null, .bool, .integer, .unsigned, .number: 0
    }
  }
}

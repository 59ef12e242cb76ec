internal import KVBase
internal import KVHTTP

typealias Headers = [(name: String, value: String)]

extension HTTPResponse {
  init(status: UInt32 = 200, type: String = "application/json", headers: Headers = [], json: JSON) {
    var body: [UInt8] = []
    json.write(into: &body)
    body.append(UInt8(ascii: "\n"))
    self.init(status: status, type: type, headers: headers + BrowserGuard.headers, body: body)
  }
}

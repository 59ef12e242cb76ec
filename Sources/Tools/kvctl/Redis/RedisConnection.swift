internal import KVBase
internal import KVClient
internal import KVCurl
internal import KVRESP

/// A blocking RESP2 connection to a Redis server. libcurl provides the socket and TLS.
final class RedisConnection {
  /// A longer string is cut to this length, which still shows that it cannot be stored.
  private static let stringBytes = Limits.valueBytes + 1
  /// A reply with a longer line or deeper nesting is an error.
  private static let lineBytes = 64 << 10
  private static let depth = 8

  private let session = CurlSession()
  private let address: String
  private let timeout: TimeAmount
  private var input = [UInt8](repeating: 0, count: 64 << 10)
  private var unread = 0..<0
  /// With TLS 1.3, a server that demands a client certificate fails only the first command.
  private var mayLackCertificate: Bool

  /// Connects, authenticates and selects the database. `timeout` limits each wait for the server.
  init(_ url: RedisURL, _ files: [CurlOption], hasCertificate: Bool, timeout: TimeAmount)
    throws(KVError)
  {
    mayLackCertificate = url.usesTLS && !hasCertificate
    address = url.address
    self.timeout = timeout
    let scheme = url.usesTLS ? "https" : "http"
    do {
      try session.connect(to: "\(scheme)://\(address)", files + [.connectTimeout(timeout)])
    } catch {
      if !error.detail.contains("alert") { mayLackCertificate = false }
      throw unavailable(error.detail)
    }
    if let password = url.password {
      _ = try call(["AUTH"] + [url.user, password].compactMap { $0.map { Bytes($0) } })
    }
    if url.database != 0 { _ = try call(["SELECT", Bytes(url.database.description)]) }
  }

  func call(_ command: [Bytes]) throws(KVError) -> RESPValue {
    try send([command])
    return try next()
  }

  func send(_ commands: [[Bytes]]) throws(KVError) {
    var output: [UInt8] = []
    for command in commands {
      RESPValue.array(command.map { .bulk($0) }).encode(into: &output, isRESP3: false)
    }
    do { try session.write(output, timeout: timeout) } catch { throw unavailable(error.summary) }
  }

  /// Returns the next reply. An error reply is thrown, unless it starts with one of `tolerated`.
  func next(tolerating tolerated: [String] = []) throws(KVError) -> RESPValue {
    let reply = try read(depth: 0)
    guard case .error(let text) = reply, !tolerated.contains(where: text.hasPrefix) else {
      return reply
    }
    let isDenial = ["NOAUTH", "NOPERM", "WRONGPASS", "DENIED"].contains(where: text.hasPrefix)
    // The error for an unknown command quotes its arguments, which may include a password.
    let shown = text.split(separator: ", with args", maxSplits: 1).first ?? ""
    throw KVError(
      .rejected, isDenial ? .permissionDenied : .aborted,
      "Redis refused a command: \(shown.prefix(500))")
  }

  private func read(depth: Int) throws(KVError) -> RESPValue {
    let line = try readLine()
    let text = String(decoding: line.dropFirst(), as: UTF8.self)
    switch (line.first.map { Unicode.Scalar($0) }, Int(text)) {
    case ("+"?, _): return .simple(text)
    case ("-"?, _): return .error(text)
    case (":"?, let number?): return .integer(Int64(number))
    case ("$"?, .some(-1)), ("*"?, .some(-1)): return .null
    case ("$"?, let count?) where count >= 0: return .bulk(try readString(count))
    case ("*"?, let count?) where count >= 0 && depth < Self.depth:
      var items: [RESPValue] = []
      for _ in 0..<count { items.append(try read(depth: depth + 1)) }
      return .array(items)
    default: throw .unexpectedReply
    }
  }

  private func readLine() throws(KVError) -> [UInt8] {
    var line: [UInt8] = []
    while line.last != .lineFeed {
      guard line.count < Self.lineBytes else { throw .unexpectedReply }
      try fill()
      line.append(input[unread.removeFirst()])
    }
    return line.dropLast(2)
  }

  private func readString(_ count: Int) throws(KVError) -> Bytes {
    var bytes = [UInt8]()
    var missing = count
    while missing > 0 {
      try fill()
      let part = unread.prefix(missing)
      bytes += input[part.prefix(Self.stringBytes - bytes.count)]
      unread = unread.dropFirst(part.count)
      missing -= part.count
    }
    guard try readLine().isEmpty else { throw .unexpectedReply }
    return Bytes(bytes)
  }

  private func fill() throws(KVError) {
    guard unread.isEmpty else { return }
    do {
      unread = 0..<(try session.read(into: &input, timeout: timeout))
    } catch {
      throw unavailable(error.summary)
    }
    if unread.isEmpty { throw unavailable("the server has closed the connection") }
    mayLackCertificate = false
  }

  private func unavailable(_ detail: String) -> KVError {
    let hint = "; if the server requires a client certificate, pass --redis-cert and --redis-key"
    return KVError(
      .rejected, .unavailable,
      "cannot read from Redis at \(address): \(detail)\(mayLackCertificate ? hint : "")")
  }
}

extension KVError {
  static var unexpectedReply: KVError {
    KVError(.rejected, .internal, "unexpected reply from the source; check that it is Redis")
  }
}

/// Each property throws if the reply has another type.
extension RESPValue {
  var number: Int {
    get throws(KVError) {
      guard case .integer(let number) = self else { throw .unexpectedReply }
      return Int(number)
    }
  }

  var bytes: Bytes {
    get throws(KVError) {
      guard case .bulk(let bytes) = self else { throw .unexpectedReply }
      return bytes
    }
  }

  var items: [RESPValue] {
    get throws(KVError) {
      guard case .array(let items) = self else { throw .unexpectedReply }
      return items
    }
  }

  /// The reply to a scan, or a stream's entry: a cursor or an ID, and a list of strings.
  var labeledStrings: (label: Bytes, strings: [Bytes]) {
    get throws {
      let items = try items
      guard items.count == 2 else { throw KVError.unexpectedReply }
      return (try items[0].bytes, try items[1].items.map { try $0.bytes })
    }
  }
}

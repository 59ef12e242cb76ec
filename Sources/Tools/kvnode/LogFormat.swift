import KVBase
import KVCommandLine
import KVLoop
import KVServer
import KVText

/// Turns the node's messages into log lines, as `--log-format` and `--log-level` specify.
///
/// A message states its level with the prefix `warning: ` or `error: `. Other messages have the
/// level `info`. A message may contain text from peers and clients, so both formats escape it.
struct LogFormat: Sendable {
  enum Level: Comparable, CaseIterable, Sendable { case info, warning, error }

  let node: UInt32
  var isJSON = false
  var lowestLevel = Level.info

  static func isJSON(_ settings: Settings) throws(UsageError) -> Bool {
    try settings.choice("log-format", [("text", false), ("json", true)]) ?? false
  }

  static func lowestLevel(_ settings: Settings) throws(UsageError) -> Level {
    try settings.choice("log-level", Level.allCases.map { ("\($0)", $0) }) ?? .info
  }

  func write(_ message: String) {
    guard let line = line(message, wallMilliseconds: SystemClock.wallMilliseconds()) else { return }
    Console.err(line)
  }

  /// Returns `nil` if the message's level is not logged. Audit records are logged at every level.
  func line(_ message: String, wallMilliseconds: UInt64) -> String? {
    let (level, text) = Self.split(message.escaped)
    let audit = level == .info ? Self.auditFields(text) : []
    guard level >= lowestLevel || !audit.isEmpty else { return nil }
    let time = UTCTime.text(wallMilliseconds, hasFraction: isJSON)
    guard isJSON else { return "\(time) kvnode \(node): \(level): \(text)" }
    let members: [JSON.Member] = [
      .init("time", .text(time)), .init("level", .text("\(level)")),
      .init("node", .unsigned(UInt64(node))), .init("message", .text(text)),
    ]
    return JSON.object(members + Self.slowRequestFields(text) + audit).line
  }

  /// Returns the member `audit` with the record of an audit message.
  private static func auditFields(_ text: String) -> [JSON.Member] {
    let prefix = "audit: ".utf8
    guard text.utf8.starts(with: prefix),
      let record = try? JSON(parsing: text.utf8.dropFirst(prefix.count))
    else { return [] }
    return [.init("audit", record)]
  }

  /// Returns the member `request` with the `name=value` pairs of a slow-request message.
  private static func slowRequestFields(_ text: String) -> [JSON.Member] {
    let prefix = "slow request: "
    guard text.hasPrefix(prefix) else { return [] }
    let fields = text.dropFirst(prefix.count).split(separator: " ").compactMap { pair in
      pair.firstIndex(of: "=").map { field(pair[..<$0], pair[$0...].dropFirst()) }
    }
    return [.init("request", .object(fields))]
  }

  /// The name decides the type, so that a keyspace or a trace ID of only digits remains a string.
  private static func field(_ name: Substring, _ text: Substring) -> JSON.Member {
    var value = JSON.text(String(text))
    if name.hasSuffix("_ms"), let number = Double(text) { value = .number(number) }
    if ["partition", "suppressed"].contains(name), let number = Int64(text) {
      value = .integer(number)
    }
    return JSON.Member(String(name), value)
  }

  private static func split(_ message: String) -> (Level, String) {
    // Compare bytes, because a combining character after the prefix would merge with its space.
    for level in [Level.warning, .error] where message.utf8.starts(with: "\(level): ".utf8) {
      let text = message.utf8.dropFirst("\(level): ".utf8.count)
      return (level, String(decoding: text, as: UTF8.self))
    }
    return (.info, message)
  }
}

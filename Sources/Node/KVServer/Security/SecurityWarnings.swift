internal import KVBase
internal import KVCommand
internal import KVLoop
internal import KVNodeContract
internal import KVWire

extension Alarm.Kind {
  static var auditDropping: Self { Alarm.Kind("audit_dropping") }
  static var certificateUnusable: Self { Alarm.Kind("certificate_unusable") }
}

/// Produces the warnings about a node's protection. Each is returned when its condition starts.
struct SecurityWarnings {
  private let mode: TLSMode
  private var isAuthenticationOff = false
  private(set) var alarms: [Alarm] = []

  init(mode: TLSMode) { self.mode = mode }

  /// Returns a warning if the node accepts plaintext from other machines.
  static func plaintext(mode: TLSMode, bound: HostPort) -> String? {
    guard mode != .require, !PlaintextRule.isLoopback(bound.host) else { return nil }
    return "warning: this node accepts plaintext connections on \(bound), so anyone who reaches "
      + "the port can pose as a node, and read or change all data: "
      + (mode == .off
        ? "give the nodes certificates with --certs-dir"
        : "finish the migration to TLS with --tls-mode require")
  }

  /// `table` is `nil` while the node has no copy that it can trust.
  mutating func update(_ table: AccessTable?) -> String? {
    guard mode == .require, let table, table.isEnabled == isAuthenticationOff else { return nil }
    isAuthenticationOff.toggle()
    guard isAuthenticationOff else { return nil }
    return "warning: authentication is off, so any client that connects with TLS can read and "
      + "change all data: run 'kvctl auth enable'"
  }

  mutating func update(alarms new: [Alarm]) -> [String] {
    defer { alarms = new }
    return new.filter { !alarms.contains($0) }.map { "warning: \($0.message)" }
  }
}

internal import KVBase

extension Alarm.Kind {
  static var auditDropping: Self { Alarm.Kind("audit_dropping") }
  static var certificateUnusable: Self { Alarm.Kind("certificate_unusable") }
}

/// Produces the warnings about a node's protection. Each is returned when its condition starts.
struct SecurityWarnings {
  private(set) var alarms: [Alarm] = []

  mutating func update(alarms new: [Alarm]) -> [String] {
    defer { alarms = new }
    return new.filter { !alarms.contains($0) }.map { "warning: \($0.message)" }
  }
}

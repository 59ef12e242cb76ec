internal import KVBase
internal import KVFiles
internal import KVLoop
internal import KVNodeContract
internal import KVNodeCore
internal import KVText

/// Writes the node's log lines, its events file and its audit log, each on a thread of its own.
struct NodeLogger {
  let lines: WriterThread<String>
  /// The element `nil` makes the thread reopen the file.
  let events: WriterThread<(event: NodeEvent, wallMilliseconds: UInt64)?>?
  let audits: AuditLog
  private var refusals = RefusalReports()

  init(
    _ configuration: ServerConfiguration, write: @escaping @Sendable (String) -> Void
  ) throws(StorageError) {
    let lines = WriterThread(name: "kv-report", limit: ServerLimits.waitingReports, write: write)
    self.lines = lines
    audits = try AuditLog(configuration, write: write) { lines.append($0) }
    let node = configuration.node.node
    events = try configuration.eventsFile.map { (path) throws(StorageError) in
      // Only the writer thread uses the file.
      let file = Unchecked(try EventsFile(path: path, node: node))
      return WriterThread(name: "kv-events", limit: ServerLimits.waitingEvents) { next in
        if let next {
          return file.value.append(
            Self.escaped(next.event), wallMilliseconds: next.wallMilliseconds)
        }
        do {
          try file.value.reopen()
        } catch {
          lines.append("warning: events still go to the previous file: \(error)")
        }
      }
    }
  }

  /// Escapes text that may come from a peer or a client. JSON quoting alone would pass control
  /// characters on to a program that prints the decoded text.
  static func escaped(_ event: NodeEvent) -> NodeEvent {
    switch event {
    case .note(let severity, let text): .note(severity, text.escaped)
    case .connectionRefused(let remote, let why): .connectionRefused(remote: remote, why.escaped)
    case .role, .committed, .configuration, .round, .peer, .snapshotInstalled: event
    }
  }

  func reopenFiles() {
    lines.append("received SIGHUP" + (events == nil ? "" : ": reopening the events file"))
    events?.append(nil, isUrgent: true)
  }

  mutating func log(_ event: NodeEvent, at now: Now) {
    events?.append((event, now.wallMilliseconds))
    switch event {
    case .note(let severity, let text):
      lines.append(severity == .info ? text : "\(severity): \(text)")
    case .peer(let node, let connected):
      lines.append("node \(node.rawValue) is \(connected ? "connected" : "disconnected")")
    case .snapshotInstalled(let group, let index, _):
      lines.append("installed a snapshot of group \(group.rawValue) up to entry \(index)")
    case .connectionRefused(let remote, let why): logRefusal(why, from: remote)
    case .role, .committed, .configuration, .round: break
    }
  }

  mutating func logRefusal(_ text: String, from remote: String? = nil) {
    guard let suppressed = refusals.take(text, SystemClock.instant()) else { return }
    lines.append(
      "warning: " + (remote.map { "closing the connection from \($0): " } ?? "") + text
        + (suppressed > 0 ? " (\(suppressed) similar messages suppressed)" : ""))
  }
}

/// Rate-limits log messages about refused connections. New reasons are logged at most once per
/// second. A recent reason that repeats, such as a node that keeps retrying, is logged at most once
/// per minute.
struct RefusalReports {
  private var overallLimit = RateLimit(every: .seconds(1))
  private var reasonLimits: [(text: String, limit: RateLimit)] = []
  /// Maximum number of reasons tracked. At the limit, the oldest is dropped.
  private static let maximumReasons = 16

  /// Returns `nil` if this message should be suppressed. Otherwise returns the number of similar
  /// messages suppressed since the last one was logged.
  mutating func take(_ text: String, _ now: Instant) -> Int? {
    if let at = reasonLimits.firstIndex(where: { $0.text == text }) {
      return reasonLimits[at].limit.take(now)
    }
    guard let suppressed = overallLimit.take(now) else { return nil }
    if reasonLimits.count == Self.maximumReasons { reasonLimits.removeFirst() }
    var limit = RateLimit(every: .seconds(60))
    _ = limit.take(now)
    reasonLimits.append((text, limit))
    return suppressed
  }
}

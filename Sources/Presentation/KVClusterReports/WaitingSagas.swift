package import KVBase
internal import KVCommand
internal import KVCommandLine
internal import KVText
internal import KVWire

/// The queues in which a cluster's sagas wait for tasks and signals.
package struct WaitingSagas: Sendable {
  /// Maximum number of queues without workers that `kvctl status` names.
  private static var namedQueues: Int { 5 }

  private let rows: [(keyspace: String, name: String, report: QueueReport)]

  /// With `keyspace`, only the queues of that keyspace.
  package init(_ status: ClusterStatus, in keyspace: String? = nil) {
    rows = QueueReport.merged(status.rows.flatMap { $0.report?.queues ?? [] }).map {
      let id: KeyspaceID = $0.queue.keyspace
      let name = $0.queue.name.string
      return (status.view.map.keyspace(id)?.name ?? "#\(id.rawValue)", name, $0)
    }.filter { keyspace == nil || $0.keyspace == keyspace }
  }

  package var queuesWithoutWorkers: Int { rows.count { $0.report.lacksWorkers } }

  package var json: [JSON] {
    rows.map { keyspace, name, report in
      .object([
        "for": .text("\(report.queue.kind)"), "keyspace": .text(keyspace), "name": .text(name),
        "sagas": .unsigned(report.count),
        "oldest_ms": report.oldestMilliseconds.map(JSON.unsigned) ?? .null,
        "last_poll_ms": report.unpolledMilliseconds.map(JSON.unsigned) ?? .null,
        "lacks_workers": .bool(report.lacksWorkers),
      ])
    }
  }

  package var table: String {
    var table = Table([
      .left("FOR"), .elastic("KEYSPACE"), .elastic("NAME"), .right("SAGAS"), .right("OLDEST"),
      .left("WORKERS"),
    ])
    for (keyspace, name, report) in rows {
      table.add([
        "\(report.queue.kind)", keyspace, name, "\(report.count)",
        report.oldestMilliseconds.map(Measure.show(milliseconds:)) ?? "-",
        report.queue.kind == .task ? Self.workers(report) : "",
      ])
    }
    return table.text()
  }

  private static func workers(_ report: QueueReport) -> String {
    guard let time: UInt64 = report.unpolledMilliseconds else { return "none" }
    return time < 1000 ? "polling" : "last poll \(Measure.show(milliseconds: time)) ago"
  }

  /// The lines for `kvctl status`.
  var sentences: [String] {
    let total = Int(clamping: rows.reduce(UInt64(0)) { $0 &+ $1.report.count })
    guard total > 0 else { return [] }
    let oldest: UInt64? = rows.compactMap(\.report.oldestMilliseconds).max()
    let age: String = oldest.map { ", the oldest for \(Measure.show(milliseconds: $0))" } ?? ""
    let unserved: [String] = rows.compactMap { keyspace, name, report in
      let count = Int(clamping: report.count)
      if keyspace.hasPrefix("#"), count > 0, report.queue.kind != .pause {
        return
          "The keyspace of '\(name.escaped)' was dropped, so \(Measure.counted(count, "saga")) "
          + "can end only by a timeout, 'kvctl saga abort' or 'kvctl saga resolve'."
      }
      guard report.lacksWorkers else { return nil }
      return "No worker polls the queue '\(name.escaped)' in '\(keyspace)', which has "
        + "\(Measure.counted(count, "task"))."
    }
    let more: Int = unserved.count - Self.namedQueues
    return ["\(Measure.counted(total, "waiting saga"))\(age): run 'kvctl task ls'."]
      + unserved.prefix(Self.namedQueues)
      + (more > 0 ? ["There are \(more) more such queues."] : [])
  }
}

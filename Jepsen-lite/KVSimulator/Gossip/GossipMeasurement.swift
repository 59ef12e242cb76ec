internal import KVBase

/// Measures the failure detector in one `GossipRun`.
///
/// Without slow nodes, the run consists of a cluster start, an idle period, a restart and a crash.
/// With slow nodes, it lasts one minute and measures only traffic and false positives.
package struct GossipMeasurement: Sendable {
  /// Time from cluster start until every node sees all others as up. This and the following
  /// durations are in milliseconds. They are `nil` if the run has slow nodes or the state was not
  /// reached within a minute.
  package private(set) var start: UInt64?
  package private(set) var change: UInt64?
  package private(set) var firstSuspicion: UInt64?
  package private(set) var firstDown: UInt64?
  package private(set) var allDown: UInt64?
  /// Messages sent per node per second while the cluster is idle. With slow nodes, this is the
  /// average over the whole run.
  package private(set) var messages: Double
  /// Bytes sent per node per second, over the same period as `messages`.
  package private(set) var bytes: Double
  package private(set) var falsePositives: Int
  private let nodes: Int

  package init(_ options: GossipRun.Options) {
    nodes = options.nodes
    var run = GossipRun(options)
    if options.slowNodes > 0 {
      run.run(seconds: 60)
      falsePositives = run.falsePositives
      messages = Double(run.messages) / 60 / Double(nodes)
      bytes = Double(run.bytes) / 60 / Double(nodes)
      return
    }
    start = run.milliseconds { $0.allKnowAll }
    // Wait until the updates from the cluster start are no longer being gossiped.
    run.run(seconds: 20)
    run.resetTrafficCounters()
    run.run(seconds: 5)
    messages = Double(run.messages) / 5 / Double(nodes)
    bytes = Double(run.bytes) / 5 / Double(nodes)
    let last = nodes - 1
    run.restart(last, at: "moved:1")
    change = run.milliseconds { $0.everyone(has: last, .up, at: "moved:1") }
    run.run(seconds: 5)
    run.kill(last)
    let died = run.now
    allDown = run.milliseconds { $0.everyone(has: last, .down) }
    firstSuspicion = run.firstSuspicion.map { ($0 - died) / 1_000_000 }
    firstDown = run.firstDown.map { ($0 - died) / 1_000_000 }
    falsePositives = run.falsePositives
  }

  package static let heading = """
    all up: every node has discovered all other nodes after the cluster starts.
    change: every node has learned the new address of a restarted node.
    suspected, down: a killed node is first suspected, and first declared down.
    all know down: every node has marked the killed node as down.
    false down: the number of times that a healthy node was declared down.

           milliseconds until                                  per node, second  false
    nodes    all up  change   suspected  down   all know down  messages   bytes   down
    """

  package var row: String {
    func cell(_ value: UInt64?, _ width: Int) -> String {
      padded(value.map(String.init) ?? "-", width)
    }
    func padded(_ text: String, _ width: Int) -> String {
      String(repeating: " ", count: max(0, width - text.count)) + text
    }
    return padded("\(nodes)", 5) + cell(start, 10) + cell(change, 8) + cell(firstSuspicion, 12)
      + cell(firstDown, 6) + cell(allDown, 16)
      + padded("\(Int(messages.rounded()))", 10) + padded("\(Int(bytes.rounded()))", 8)
      + padded("\(falsePositives)", 7)
  }
}

package import JepsenHistory
internal import JepsenSupport
internal import KVBase
internal import KVWire

/// Counts the hints or the held writes that the nodes store and deliver.
///
/// A node reports only its pending hints for each peer. A rise therefore counts as stored hints,
/// and a fall as delivered ones. A hint that comes and goes between two reports is not counted.
package struct HintCounter: Sendable {
  private static let interval: Duration = .milliseconds(200)

  /// The number of pending hints, by the node that holds them and then by their target.
  private var pending: [Int: [Int: Int]] = [:]
  /// The totals at the start of the run, and after each change.
  private(set) var totals = [HintTotals(nanoseconds: 0, stored: 0, delivered: 0)]

  /// Polls the nodes until the task is cancelled, and then once more.
  package static func measure(_ system: KVSystem, _ clock: RunClock) async -> (
    hints: [HintTotals], held: [HintTotals]
  ) {
    var counter = HintCounter()
    var heldCounter = HintCounter()
    while true {
      let isLast = Task.isCancelled
      // A task of its own keeps the cancellation from ending the requests.
      let (reports, silent) = await Task {
        await system.reports(within: HarnessLimits.quickReport)
      }.value
      var found: [Int: [Int: Int]] = [:]
      var held: [Int: [Int: Int]] = [:]
      for report in reports {
        // A held write has no fixed target.
        held[Int(report.node.rawValue)] = [0: Int(clamping: report.holder?.writes ?? 0)]
        let hints = report.apReport.hints.map { (Int($0.node.rawValue), Int(clamping: $0.keys)) }
        found[Int(report.node.rawValue)] = Dictionary(hints, uniquingKeysWith: max)
      }
      // A node that has just started may not include the hints of all its workers yet.
      let starting = reports.filter { $0.uptimeMilliseconds < 1000 }.map { Int($0.node.rawValue) }
      counter.note(found, unknown: silent + starting, at: clock.now)
      heldCounter.note(held, unknown: silent + starting, at: clock.now)
      if isLast { return (counter.totals, system.hasHolders ? heldCounter.totals : []) }
      try? await Task.sleep(for: interval)
    }
  }

  /// - Parameter unknown: The members without a usable report. They keep their hints, which are on
  ///   disk. A node that is in neither argument has left the cluster.
  mutating func note(_ reported: [Int: [Int: Int]], unknown: [Int], at nanoseconds: UInt64) {
    var current = reported
    for node in unknown { current[node] = pending[node] }
    func excess(of one: [Int: [Int: Int]], over other: [Int: [Int: Int]]) -> Int {
      one.flatMap { node, targets in targets.map { max(0, $1 - (other[node]?[$0] ?? 0)) } }
        .reduce(0, +)
    }
    let rise = excess(of: current, over: pending)
    let fall = excess(of: pending, over: current)
    pending = current
    guard rise + fall > 0, let last = totals.last else { return }
    totals.append(
      HintTotals(
        nanoseconds: nanoseconds, stored: last.stored + rise, delivered: last.delivered + fall))
  }
}

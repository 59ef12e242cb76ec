internal import JepsenHistory

/// Draws the small charts of a comparison. A chart has the same scales in every keyspace and on
/// every side.
struct ComparisonCharts {
  private static let width = 350.0
  private static let top = 16.0
  private static let bottom = 96.0
  /// A run that is longer than this many seconds gets wider intervals.
  private static let maximumSlots: UInt64 = 140

  /// The measurements of one side in one time interval.
  private struct Slot {
    var completed = 0
    /// The calls that were in flight, by client.
    var clients: [Int: (served: Int, all: Int)] = [:]

    /// Every client has equal weight, as in `ComparisonAnalysis.Availability`.
    var availability: Double? {
      let shares = clients.values.map { Double($0.served) / Double($0.all) }.sorted()
      return shares.isEmpty ? nil : shares.reduce(0, +) / Double(shares.count)
    }
  }

  private let faults: [FaultRecord]
  private let time: TimeAxis
  private let slotNanoseconds: UInt64
  /// Indexed by keyspace, then by entry of `ComparisonAnalysis.sides`, then by time interval.
  private var calls: [[[Slot]]] = []
  /// The set additions, indexed by keyspace and then by time interval.
  private var additions: [[(acknowledged: Int, lost: Int)]] = []

  init(_ record: ComparisonRecord, _ analysis: ComparisonAnalysis) {
    let run = record.run
    faults = run.faults
    let end = max(1, run.loadEndNanoseconds)
    let second: UInt64 = 1_000_000_000
    let length = (end / second / Self.maximumSlots + 1) * second
    slotNanoseconds = length
    time = TimeAxis(startNanoseconds: 0, endNanoseconds: end, left: 56, right: Self.width - 8)
    let count = Int((end + length - 1) / length)
    func slot(_ time: UInt64) -> Int { min(count - 1, Int(time / length)) }
    let periods = FaultPeriods(faults)
    for keyspace in record.keyspaces {
      var sides = analysis.sides.map { _ in [Slot](repeating: Slot(), count: count) }
      var added = [(acknowledged: Int, lost: Int)](repeating: (0, 0), count: count)
      for operation in run.withEnds(keyspace.history) {
        let node = record.localNode(of: operation)
        let side = analysis.sides.firstIndex { $0.nodes.contains(node) } ?? 0
        let call = periods.call(operation)
        if operation.isCompleted { sides[side][slot(call.end)].completed += 1 }
        if operation.kind == .add, operation.outcome == .ok {
          added[slot(call.end)].acknowledged += 1
        }
        guard !call.isBorderline else { continue }
        let client = run.client(of: operation)
        for at in slot(call.time)...slot(call.end) {
          sides[side][at].clients[client, default: (0, 0)].all += 1
          sides[side][at].clients[client, default: (0, 0)].served += call.isServed ? 1 : 0
        }
      }
      for lost in keyspace.additions.lost {
        added[slot(lost.write.endNanoseconds ?? lost.write.startNanoseconds)].lost += 1
      }
      calls.append(sides)
      additions.append(added)
    }
  }

  /// Draws completed and failed calls as shares. Counts would hide an outage, because a blocked
  /// client makes few calls.
  func availability(_ keyspace: Int, side: Int) -> String {
    let bars = calls[keyspace][side].map { slot in
      slot.availability.map { (good: $0 * 100, bad: (1 - $0) * 100) } ?? (0, 0)
    }
    return chart(
      bars, upTo: 100, label: "Completed and failed calls over time", unit: "% of calls",
      good: ("good", "completed"), bad: ("refused", "failed"))
  }

  /// Draws kept and lost updates as shares, because keyspaces differ in their number of updates.
  func updates(_ keyspace: Int) -> String {
    let bars = additions[keyspace].map { acknowledged, lost in
      let all = Double(max(1, acknowledged, lost))
      return (good: Double(max(0, acknowledged - lost)) / all * 100, bad: Double(lost) / all * 100)
    }
    return chart(
      bars, upTo: 100, label: "Kept and lost updates over time", unit: "% of updates",
      good: ("good", "kept"), bad: ("lost", "lost"))
  }

  func throughput(_ keyspace: Int, side: Int) -> String {
    let high = calls.joined().joined().map(\.completed).max() ?? 0
    return chart(
      calls[keyspace][side].map { (rate($0.completed), 0) }, upTo: rate(high),
      label: "Completed calls over time", unit: "calls/s", good: ("good", "completed"), bad: nil)
  }

  private func rate(_ count: Int) -> Double { Double(count) * 1e9 / Double(slotNanoseconds) }

  /// Draws stacked bars, with the bad part at the bottom.
  private func chart(
    _ bars: [(good: Double, bad: Double)], upTo high: Double, label: String, unit: String,
    good: (kind: String, name: String), bad: (kind: String, name: String)?
  ) -> String {
    let (top, bottom) = (Self.top, Self.bottom)
    var drawing = Drawing(width: Self.width, height: bottom + 20, label: label)
    let values = ValueAxis(upTo: high, steps: 4, top: top, bottom: bottom)
    time.draw(in: &drawing, top: top, bottom: bottom)
    values.draw(in: &drawing, along: time, title: unit)
    for (at, bar) in bars.enumerated() {
      let start = UInt64(at) * slotNanoseconds
      let from = time.x(start)
      let width = time.x(start + slotNanoseconds) - from
      // The load ends just after a whole second, which leaves a sliver with a few calls.
      guard width >= 0.6 else { continue }
      var title = "\(Numbers.seconds(start, 0)), \(unit): \(Numbers.decimal(bar.good)) \(good.name)"
      if let bad { title += ", \(Numbers.decimal(bar.bad)) \(bad.name)" }
      if bar.good > 0 {
        let y = values.y(bar.good + bar.bad)
        drawing.rectangle(from, y, width, bottom - y, kind: "bar \(good.kind)", title: title)
      }
      if let bad, bar.bad > 0 {
        let height = max(Drawing.minimumBarHeight, bottom - values.y(bar.bad))
        drawing.rectangle(
          from, bottom - height, width, height, kind: "bar \(bad.kind)", title: title)
      }
    }
    markFaults(in: &drawing)
    return drawing.svg
  }

  /// Marks each fault with a band above the chart, because the bars would cover a shaded area.
  private func markFaults(in drawing: inout Drawing) {
    for fault in faults {
      let (from, to) = (time.x(fault.startNanoseconds), time.x(fault.endNanoseconds))
      drawing.rectangle(from, 0, to - from, Self.top - 3, kind: "band", title: fault.summary)
      for x in [from, to] { drawing.line(x, 0, x, Self.bottom, kind: "edge") }
    }
    for period in FaultPeriods(faults).intervals {
      let (from, to) = (time.x(period.lowerBound), time.x(period.upperBound))
      if to - from > 32 { drawing.text("fault", (from + to) / 2, 10.5, anchor: "middle") }
    }
  }
}

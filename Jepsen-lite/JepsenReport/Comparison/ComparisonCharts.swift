internal import JepsenHistory

/// Draws the small charts of a comparison. A chart has the same scales in every keyspace and on
/// every side.
struct ComparisonCharts {
  private static let width = 350.0
  private static let top = 16.0
  private static let bottom = 96.0
  /// A run that is longer than this many seconds gets wider intervals.
  private static let maximumSlots: UInt64 = 140

  static let callLegend: [(kind: String, name: String)] = [
    ("bar good", "completed"), ("bar slow", "completed in over \(Numbers.slow)"),
    ("bar refused", "failed"),
  ]

  /// One layer of a stacked bar chart.
  private struct Layer {
    var kind: String
    var name: String
    var values: [Double]
  }

  /// The set additions that were acknowledged in one time interval.
  private struct Additions {
    var acknowledged = 0
    var lost: [Guarantees.LossCause] = []

    func percent(_ count: Int) -> Double {
      Double(max(0, count)) * 100 / Double(max(1, acknowledged, lost.count))
    }
  }

  private let faults: [FaultRecord]
  private let cuts: [NodeCut]
  private let time: TimeAxis
  private let slotNanoseconds: UInt64
  private let analysis: ComparisonAnalysis
  /// Indexed by keyspace, then by entry of `ComparisonAnalysis.sides`, then by time interval.
  private var completed: [[[Int]]] = []
  /// The set additions, indexed by keyspace and then by time interval.
  private var additions: [[Additions]] = []

  init(_ record: ComparisonRecord, _ analysis: ComparisonAnalysis) {
    let run = record.run
    faults = run.faults
    cuts = record.cuts
    self.analysis = analysis
    let end = max(1, run.loadEndNanoseconds)
    let second: UInt64 = 1_000_000_000
    let length = (end / second / Self.maximumSlots + 1) * second
    slotNanoseconds = length
    time = TimeAxis(startNanoseconds: 0, endNanoseconds: end, left: 56, right: Self.width - 8)
    let count = Int((end + length - 1) / length)
    func slot(_ time: UInt64) -> Int { min(count - 1, Int(time / length)) }
    let periods = FaultPeriods(faults)
    for keyspace in record.keyspaces {
      var sides = analysis.sides.map { _ in [Int](repeating: 0, count: count) }
      var added = [Additions](repeating: Additions(), count: count)
      for operation in run.withEnds(keyspace.history) {
        let node = record.localNode(of: operation)
        let side = analysis.sides.firstIndex { $0.nodes.contains(node) } ?? 0
        let call = periods.call(operation)
        if operation.isCompleted { sides[side][slot(call.end)] += 1 }
        if operation.kind == .add, operation.outcome == .ok, operation.value?.text != nil {
          added[slot(call.end)].acknowledged += 1
        }
      }
      for lost in keyspace.additions.lost {
        added[slot(lost.write.endNanoseconds ?? lost.write.startNanoseconds)].lost
          .append(lost.cause(among: faults))
      }
      completed.append(sides)
      additions.append(added)
    }
  }

  /// Draws failed, slow and quick calls as shares of time. Counts would hide an outage, because a
  /// blocked client makes few calls.
  func availability(_ keyspace: Int, side: Int) -> String {
    func layer(_ kind: String, _ name: String, has: (FaultPeriods.Call) -> Bool) -> Layer {
      let shares = completed[keyspace][side].indices.map { at in
        let start = UInt64(at) * slotNanoseconds
        return analysis.timelines[keyspace][side].share(of: start..<start + slotNanoseconds) {
          has($0.call) ? $0.time.count : 0
        }
      }
      return Layer(kind: kind, name: name, values: shares.map { ($0 ?? 0) * 100 })
    }
    let layers = [
      layer("refused", "failed") { !$0.isCompleted }, layer("slow", "slow", has: \.isSlow),
      layer("good", "quick") { $0.isCompleted && !$0.isSlow },
    ]
    return chart(layers, upTo: 100, label: "Outcomes of calls over time", unit: "% of time")
  }

  /// Draws kept and lost updates as shares, because keyspaces differ in their number of updates.
  func updates(_ keyspace: Int) -> String {
    let slots = additions[keyspace]
    var layers = Guarantees.LossCause.allCases.map { cause in
      Layer(
        kind: cause.style, name: "lost \(cause.label)",
        values: slots.map { slot in slot.percent(slot.lost.count { $0 == cause }) })
    }
    let kept = slots.map { $0.percent($0.acknowledged - $0.lost.count) }
    layers.append(Layer(kind: "good", name: "kept", values: kept))
    return chart(layers, upTo: 100, label: "Kept and lost updates over time", unit: "% of updates")
  }

  func throughput(_ keyspace: Int, side: Int) -> String {
    let high = completed.joined().joined().max() ?? 0
    let rates = completed[keyspace][side].map(rate)
    return chart(
      [Layer(kind: "good", name: "completed", values: rates)], upTo: rate(high),
      label: "Completed calls over time", unit: "calls/s")
  }

  private func rate(_ count: Int) -> Double { Double(count) * 1e9 / Double(slotNanoseconds) }

  /// Draws stacked bars, with the first layer at the bottom.
  private func chart(_ layers: [Layer], upTo high: Double, label: String, unit: String) -> String {
    let top = Self.top
    let bottom = Self.bottom
    var drawing = Drawing(width: Self.width, height: bottom + 20, label: label)
    let values = ValueAxis(upTo: high, steps: 4, top: top, bottom: bottom)
    time.draw(in: &drawing, top: top, bottom: bottom)
    values.draw(in: &drawing, along: time, title: unit)
    for at in layers[0].values.indices {
      let start = UInt64(at) * slotNanoseconds
      let from = time.x(start)
      let width = time.x(start + slotNanoseconds) - from
      // The load ends just after a whole second, which leaves a sliver with a few calls.
      guard width >= 0.6 else { continue }
      let parts = layers.map { "\(Numbers.decimal($0.values[at])) \($0.name)" }
      let title = "\(Numbers.seconds(start, 0)), \(unit): \(parts.joined(separator: ", "))"
      // Each layer starts at the axis, and covers the lower part of the one above it.
      for (number, layer) in layers.enumerated().reversed() where layer.values[at] > 0 {
        let sum = layers[...number].map { $0.values[at] }.reduce(0, +)
        let height = max(
          layer.kind == "good" ? 0 : Drawing.minimumBarHeight, bottom - values.y(sum))
        drawing.rectangle(
          from, bottom - height, width, height, kind: "bar \(layer.kind)", title: title)
      }
    }
    markFaults(in: &drawing)
    return drawing.svg
  }

  /// Marks each fault with a band above the chart, because the bars would cover a shaded area.
  private func markFaults(in drawing: inout Drawing) {
    for fault in faults {
      let from = time.x(fault.startNanoseconds)
      let to = time.x(fault.endNanoseconds)
      drawing.rectangle(from, 0, to - from, Self.top - 3, kind: "band", title: fault.summary)
      for x in [from, to] { drawing.line(x, 0, x, Self.bottom, kind: "edge") }
    }
    for period in FaultPeriods(faults).intervals {
      let from = time.x(period.lowerBound)
      let to = time.x(period.upperBound)
      // Name only the nodes that were down or isolated for most of the period.
      let minimum = period.count / 10 * 9
      let downtime = analysis.downtime
      let down = downtime.nodes.filter { downtime.nanoseconds(of: $0, in: period) > minimum }
      let isolated = cuts.filter {
        $0.extent == .isolated && $0.nanoseconds.clamped(to: period).count > minimum
      }
      let nodes = down.isEmpty ? Set(isolated.map(\.node)).sorted() : down
      let names = ComparisonAnalysis.Side(nodes: nodes).name
      let state = down.isEmpty ? "isolated" : "down"
      let labels = (nodes.isEmpty ? [] : ["\(names) \(state)", names]) + ["fault"]
      guard let label = labels.first(where: { Double($0.count) * 6 < to - from }) else { continue }
      drawing.text(label, (from + to) / 2, 10.5, anchor: "middle")
    }
  }
}

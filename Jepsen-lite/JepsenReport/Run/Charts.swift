internal import JepsenHistory

/// Draws SVG charts that span the whole run, with the faults shaded.
struct Charts {
  let run: RunRecord
  let analysis: RunAnalysis
  var axis: TimeAxis

  init(_ run: RunRecord, _ analysis: RunAnalysis) {
    self.run = run
    self.analysis = analysis
    axis = TimeAxis(
      startNanoseconds: 0,
      endNanoseconds: UInt64(analysis.slots.count) * analysis.slotNanoseconds)
  }

  func shade(_ drawing: inout Drawing, top: Double, bottom: Double, isNamed: Bool) {
    var ends: [Double] = []
    for fault in run.faults {
      let from = axis.x(fault.startNanoseconds)
      let to = axis.x(fault.endNanoseconds)
      drawing.rectangle(
        from, top, to - from, bottom - top,
        kind: "fault" + (fault.changesMembers ? " members" : "")
          + (fault.tookEffect ? "" : " idle"),
        title: "\(fault.nemesis): \(fault.summary)\n"
          + "\(Numbers.seconds(fault.startNanoseconds)) – "
          + "\(Numbers.seconds(fault.endNanoseconds))\n\(fault.proof)")
      guard isNamed else { continue }
      // Put the fault's label in the first row that has room for it.
      let row = ends.firstIndex { $0 + 6 < from } ?? ends.count
      guard row < 3 else { continue }
      let width = Double(fault.nemesis.count) * 6
      if row == ends.count { ends.append(from + width) } else { ends[row] = from + width }
      let isNearTheEnd = from + width > Drawing.width
      drawing.text(
        fault.nemesis, isNearTheEnd ? to : from + 2, top - 4 - Double(row) * 11,
        kind: "fault-name", anchor: isNearTheEnd ? "end" : "start")
    }
  }

  func throughput() -> String {
    let top = 42.0
    let bottom = 190.0
    var drawing = Drawing(height: 212, label: "Operations per second over time")
    let perSecond = 1e9 / Double(analysis.slotNanoseconds)
    let most = analysis.slots.map { $0.ok + $0.refused + $0.unknown }.max() ?? 0
    let values = ValueAxis(upTo: Double(most) * perSecond, steps: 4, top: top, bottom: bottom)
    let y = values.y
    shade(&drawing, top: top, bottom: bottom, isNamed: true)
    axis.draw(in: &drawing, top: top, bottom: bottom)
    values.draw(in: &drawing, along: axis, title: "operations/s")
    for (position, slot) in analysis.slots.enumerated() {
      let start = UInt64(position) * analysis.slotNanoseconds
      let from = axis.x(start)
      let width = axis.x(start + analysis.slotNanoseconds) - from
      var base = 0.0
      for (count, kind) in [
        (slot.ok, "ok"), (slot.unknown, "unknown"), (slot.refused, "refused"),
      ] where count > 0 {
        let value = Double(count) * perSecond
        let height = max(kind == "ok" ? 0 : Drawing.minimumBarHeight, y(base) - y(base + value))
        drawing.rectangle(
          from, y(base) - height, width, height, kind: "bar \(kind)",
          title: "\(Numbers.seconds(start)): \(slot.ok) completed, \(slot.unknown) unknown, "
            + "\(slot.refused) refused in \(Numbers.duration(analysis.slotNanoseconds))")
        base += value
      }
    }
    return drawing.svg
  }

  /// Draws latency on a logarithmic scale that starts at 0.1 ms.
  func latency() -> String {
    let top = 10.0
    let bottom = 158.0
    var drawing = Drawing(height: 180, label: "Latency over time")
    let longest = max(1e6, Double(analysis.slots.map(\.longest).max() ?? 0))
    let low = 1e5
    var decades = 1.0
    var ceiling = low * 10
    while ceiling < longest {
      ceiling *= 10
      decades += 1
    }
    let values = ValueAxis(upTo: decades, steps: Int(decades), top: top, bottom: bottom)
    func y(_ nanoseconds: UInt64) -> Double {
      values.y(Self.logarithm(Double(nanoseconds) / low))
    }
    shade(&drawing, top: top, bottom: bottom, isNamed: false)
    axis.draw(in: &drawing, top: top, bottom: bottom)
    values.draw(in: &drawing, along: axis, title: "latency (log scale)") { decade, _ in
      let mark = (0..<Int(decade)).reduce(low) { mark, _ in mark * 10 }
      return mark >= 1e9
        ? Numbers.decimal(mark / 1e9, 0) + " s"
        : Numbers.decimal(mark / 1e6, mark < 1e6 ? 1 : 0) + " ms"
    }
    func curve(_ kind: String, _ value: (RunAnalysis.Slot) -> UInt64) {
      var points: [(x: Double, y: Double)] = []
      for (position, slot) in analysis.slots.enumerated() {
        guard slot.ok > 0 else {
          drawing.path(points, kind: kind)
          points = []
          continue
        }
        let middle =
          UInt64(position) * analysis.slotNanoseconds + analysis.slotNanoseconds / 2
        points.append((axis.x(middle), y(value(slot))))
      }
      drawing.path(points, kind: kind)
    }
    curve("line longest", \.longest)
    curve("line high", \.p99)
    curve("line median", \.median)
    return drawing.svg
  }

  /// Draws one lane per node, showing when it was leader, follower, paused or down, and when
  /// its links were cut.
  func nodes(_ cuts: [NodeCut]) -> String {
    let lane = 22.0
    let lanes = max(run.nodes, run.nodeStates.map(\.node).max() ?? 1)
    let bottom = 8 + Double(lanes) * lane
    var drawing = Drawing(height: bottom + 22, label: "Node states over time")
    shade(&drawing, top: 6, bottom: bottom, isNamed: false)
    axis.draw(in: &drawing, top: 6, bottom: bottom)
    for node in 1...lanes {
      drawing.text(
        "n\(node)", Drawing.left - 8, 8 + Double(node - 1) * lane + 13, kind: "name",
        anchor: "end")
    }
    for state in run.nodeStates where state.condition != .absent {
      let from = axis.x(state.startNanoseconds)
      let width = axis.x(state.endNanoseconds) - from
      guard width > 0 else { continue }
      drawing.rectangle(
        from, 8 + Double(state.node - 1) * lane, width, lane - 6,
        kind: "state \(state.condition.rawValue)",
        title: "n\(state.node) \(state.condition.rawValue): "
          + "\(Numbers.seconds(state.startNanoseconds, 2)) – "
          + "\(Numbers.seconds(state.endNanoseconds, 2))")
    }
    for cut in cuts {
      let from = axis.x(cut.nanoseconds.lowerBound)
      let to = axis.x(cut.nanoseconds.upperBound)
      drawing.rectangle(
        from, 16 + Double(cut.node - 1) * lane, to - from, lane - 14,
        kind: cut.extent == .isolated ? "cut isolated" : "cut partial",
        title: "n\(cut.node) \(cut.extent.rawValue)")
    }
    return drawing.svg
  }

  /// Base-10 logarithm, computed bit by bit because this module imports no math library.
  private static func logarithm(_ value: Double) -> Double {
    guard value > 1 else { return 0 }
    var remaining = value
    var whole = 0.0
    while remaining >= 10 {
      remaining /= 10
      whole += 1
    }
    var fraction = 0.0
    var bit = 0.5
    for _ in 0..<20 {
      remaining *= remaining
      if remaining >= 10 {
        remaining /= 10
        fraction += bit
      }
      bit /= 2
    }
    return whole + fraction
  }
}

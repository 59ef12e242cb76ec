internal import JepsenHistory

/// Describes and plots the hints or the held writes of a run.
struct HintReport {
  private let noun: String
  private let definition: String
  private let series: [HintTotals]
  private let run: RunRecord
  private let last: HintTotals

  /// Returns the reports of the kinds that were seen.
  static func all(of run: RunRecord) -> [HintReport] {
    [
      HintReport(
        run, run.heldWrites, "held write",
        "In a sloppy keyspace, a node holds a write until a replica confirms it."),
      HintReport(
        run, run.hints, "hint",
        "A hint marks an update that another node missed and will get later."),
    ].compactMap(\.self)
  }

  /// Returns the totals of the held writes as JSON members.
  static func heldJSON(of run: RunRecord) -> String {
    let last = run.heldWrites.last
    return "\"held_stored\":\(last?.stored.description ?? "null"),"
      + "\"held_delivered\":\(last?.delivered.description ?? "null")"
  }

  private init?(_ run: RunRecord, _ series: [HintTotals], _ noun: String, _ definition: String) {
    guard let last = series.last, last.stored > 0 else { return nil }
    self.noun = noun
    self.definition = definition
    self.series = series
    self.run = run
    self.last = last
  }

  /// The nodes discard the hints for a replica that is removed, which looks like a delivery.
  private var delivered: String {
    run.faults.contains(where: \.changesMembers) ? "delivered or discarded" : "delivered"
  }

  private var title: String {
    "\(noun.prefix(1).uppercased())\(noun.dropFirst())s stored and delivered"
  }

  var text: String {
    let left = last.stored - last.delivered
    return "\(definition) The nodes stored "
      + "\(Numbers.grouped(last.stored)) \(noun)\(last.stored == 1 ? "" : "s") and \(delivered) "
      + Numbers.grouped(last.delivered)
      + (left > 0
        ? ", which left \(Numbers.grouped(left)) pending."
        : ", the last at \(Numbers.seconds(last.nanoseconds)).")
  }

  func html(_ charts: Charts) -> String {
    "<h2>\(title)</h2>\n<p>\(text)</p>\n"
      + Page.legend([("line stored", "stored so far"), ("line delivered", "\(delivered) so far")])
      + chart(charts)
  }

  private func chart(_ charts: Charts) -> String {
    let top = 20.0
    let bottom = 158.0
    var charts = charts
    // Delivery may continue after the load has ended.
    let end = max(charts.axis.endNanoseconds, last.nanoseconds + last.nanoseconds / 50)
    let time = TimeAxis(startNanoseconds: 0, endNanoseconds: end)
    charts.axis = time
    var drawing = Drawing(height: 180, label: "\(title) over time")
    let values = ValueAxis(
      upTo: Double(max(4, last.stored)), steps: 4, top: top, bottom: bottom)
    charts.shade(&drawing, top: top, bottom: bottom, isNamed: true)
    time.draw(in: &drawing, top: top, bottom: bottom)
    values.draw(in: &drawing, along: time, title: "\(noun)s")
    for (kind, count) in [("stored", \HintTotals.stored), ("delivered", \HintTotals.delivered)] {
      var points = [(x: time.left, y: bottom)]
      for totals in series {
        let x = time.x(totals.nanoseconds).rounded()
        let y = values.y(Double(totals[keyPath: count]))
        let previous = points[points.count - 1]
        // A long run gets at most one step per unit of width.
        if x == previous.x {
          points[points.count - 1].y = y
        } else if y != previous.y {
          points += [(x, previous.y), (x, y)]
        }
      }
      drawing.path(points + [(time.right, points[points.count - 1].y)], kind: "line \(kind)")
    }
    return drawing.svg
  }
}

internal import JepsenHistory

/// Describes and plots the floods of a run.
struct FloodReport {
  private static let title: String = "Offered and completed calls"
  private static var curves: [(kind: String, name: String, rate: (FloodSample) -> Int)] {
    [
      ("line offered", "offered", \.offered), ("line shed", "refused as overloaded", \.refused),
      ("line completed", "completed within the deadline", \.completed),
    ]
  }

  private let floods: [FaultRecord]

  /// Returns `nil` if the run had no flood.
  init?(_ run: RunRecord) {
    floods = run.faults.filter { !$0.flood.isEmpty }
    if floods.isEmpty { return nil }
  }

  var text: String {
    floods.map { "In the flood at \(Numbers.seconds($0.startNanoseconds)), \($0.proof). " }.joined()
      + "The other figures count only the checked workload."
  }

  func html(_ charts: Charts) -> String {
    let highest: Int = Self.curves.flatMap { floods.flatMap(\.flood).map($0.rate) }.max() ?? 0
    let values = ValueAxis(upTo: Double(highest) / 1000, steps: 5, top: 20, bottom: 218)
    var drawing = Drawing(height: 240, label: "\(Self.title) over time")
    charts.shade(&drawing, top: values.top, bottom: values.bottom, isNamed: true)
    charts.axis.draw(in: &drawing, top: values.top, bottom: values.bottom)
    values.draw(in: &drawing, along: charts.axis, title: "1,000 calls/s")
    for fault in floods {
      for curve in Self.curves {
        let points: [(x: Double, y: Double)] = fault.flood.map {
          (charts.axis.x($0.nanoseconds), values.y(Double(curve.rate($0)) / 1000))
        }
        drawing.path(points, kind: curve.kind)
      }
    }
    return "<h2>\(Self.title)</h2>\n<p>\(Markup.escaped(text))</p>\n"
      + Page.legend(Self.curves.map { ($0.kind, $0.name) }) + drawing.svg
  }
}

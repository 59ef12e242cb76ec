/// Escapes text for HTML, SVG and XML.
enum Markup {
  static func escaped(_ text: String) -> String {
    var out = ""
    for scalar in text.unicodeScalars {
      switch scalar {
      case "&": out += "&amp;"
      case "<": out += "&lt;"
      case ">": out += "&gt;"
      case "\"": out += "&quot;"
      // XML cannot represent most control characters, even when escaped.
      case _ where scalar.value < 32 && scalar != "\n" && scalar != "\t": out += "\u{FFFD}"
      default: out.unicodeScalars.append(scalar)
      }
    }
    return out
  }
}

/// An SVG drawing of fixed width. Heights use the same units as `width`.
struct Drawing {
  static let width = 1060.0
  /// Left margin, which holds the axis labels.
  static let left = 64.0
  static let right = 12.0

  private var body = ""
  let height: Double
  let label: String

  init(height: Double, label: String) {
    self.height = height
    self.label = label
  }

  static func number(_ value: Double) -> String {
    let scaled = Int((value * 10).rounded())
    return scaled.isMultiple(of: 10)
      ? "\(scaled / 10)" : "\(scaled < 0 ? "-" : "")\(abs(scaled) / 10).\(abs(scaled) % 10)"
  }

  mutating func add(_ text: String) { body += text + "\n" }

  mutating func rectangle(
    _ x: Double, _ y: Double, _ width: Double, _ height: Double, kind: String, title: String = ""
  ) {
    let n = Self.number
    add(
      "<rect x=\"\(n(x))\" y=\"\(n(y))\" width=\"\(n(max(width, 0.6)))\" height=\"\(n(height))\" "
        + "class=\"\(kind)\">"
        + (title.isEmpty ? "" : "<title>\(Markup.escaped(title))</title>") + "</rect>")
  }

  mutating func line(_ x1: Double, _ y1: Double, _ x2: Double, _ y2: Double, kind: String) {
    let n = Self.number
    add(
      "<line x1=\"\(n(x1))\" y1=\"\(n(y1))\" x2=\"\(n(x2))\" y2=\"\(n(y2))\" class=\"\(kind)\"/>")
  }

  mutating func path(_ points: [(x: Double, y: Double)], kind: String) {
    guard points.count > 1 else { return }
    let text = points.map { "\(Self.number($0.x)) \(Self.number($0.y))" }
    add("<path d=\"M\(text.joined(separator: "L"))\" class=\"\(kind)\"/>")
  }

  mutating func text(
    _ text: String, _ x: Double, _ y: Double, kind: String = "note", anchor: String = "start"
  ) {
    add(
      "<text x=\"\(Self.number(x))\" y=\"\(Self.number(y))\" class=\"\(kind)\" "
        + "text-anchor=\"\(anchor)\">\(Markup.escaped(text))</text>")
  }

  var svg: String {
    "<svg viewBox=\"0 0 \(Self.number(Self.width)) \(Self.number(height))\" role=\"img\" "
      + "aria-label=\"\(Markup.escaped(label))\">\n\(body)</svg>\n"
  }
}

/// Maps times to horizontal coordinates.
struct TimeAxis {
  let startNanoseconds: UInt64
  let endNanoseconds: UInt64
  /// X coordinate at which the axis starts. Charts with names on the left use a wider margin.
  var left = Drawing.left

  func x(_ time: UInt64) -> Double {
    let span = Double(max(1, endNanoseconds - startNanoseconds))
    let clamped = min(max(time, startNanoseconds), endNanoseconds)
    let share = Double(clamped - startNanoseconds) / span
    return left + share * (Drawing.width - left - Drawing.right)
  }

  /// Draws the vertical grid lines, and their time labels below the chart.
  func draw(in drawing: inout Drawing, top: Double, bottom: Double) {
    let span = Double(endNanoseconds - startNanoseconds) / 1e9
    let step = Numbers.step(upTo: span, count: 10)
    let digits = step >= 1 ? 0 : step >= 0.1 ? 1 : step >= 0.01 ? 2 : step >= 0.001 ? 3 : 4
    var mark = (Double(startNanoseconds) / 1e9 / step).rounded(.up) * step
    while mark <= Double(endNanoseconds) / 1e9 {
      let at = x(UInt64(max(0, mark) * 1e9))
      drawing.line(at, top, at, bottom, kind: "grid")
      let isLast = at > Drawing.width - 24
      drawing.text(
        Numbers.decimal(mark, digits) + " s", isLast ? Drawing.width : at, bottom + 14,
        anchor: isLast ? "end" : "middle")
      mark += step
    }
  }
}

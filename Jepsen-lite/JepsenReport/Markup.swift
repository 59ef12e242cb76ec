internal import KVText

/// Escapes text for HTML, SVG and XML. Control characters become visible escape sequences: XML
/// cannot represent most of them, and some reverse the direction of the surrounding text.
enum Markup {
  static func escaped(_ text: String) -> String {
    var out = ""
    for scalar in Escaping.printable(text.utf8, keepsLayout: true).unicodeScalars {
      switch scalar {
      case "&": out += "&amp;"
      case "<": out += "&lt;"
      case ">": out += "&gt;"
      case "\"": out += "&quot;"
      default: out.unicodeScalars.append(scalar)
      }
    }
    return out
  }
}

/// An SVG drawing, which the page scales to the available width.
struct Drawing {
  /// The width of a drawing that spans the page.
  static let width = 1060.0
  /// Left margin, which holds the axis labels.
  static let left = 72.0
  static let right = 12.0
  /// The minimum height of a bar of failed calls or lost updates, so that a single one is visible.
  static let minimumBarHeight = 2.0

  private var body = ""
  let width: Double
  let height: Double
  let label: String

  init(width: Double = Drawing.width, height: Double, label: String) {
    self.width = width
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
    // Round both edges, so that adjacent bars leave no gap.
    let width = (((x + width) * 10).rounded() - (x * 10).rounded()) / 10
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

  /// Draws text that is centered on the point and reads upwards.
  mutating func verticalText(_ text: String, _ x: Double, _ y: Double) {
    add(
      "<text transform=\"translate(\(Self.number(x)) \(Self.number(y))) rotate(-90)\" "
        + "text-anchor=\"middle\">\(Markup.escaped(text))</text>")
  }

  /// The drawing as HTML. On a narrow screen, one that spans the page scrolls to stay legible.
  var svg: String {
    let svg =
      "<svg viewBox=\"0 0 \(Self.number(width)) \(Self.number(height))\" role=\"img\" "
      + "aria-label=\"\(Markup.escaped(label))\">\n\(body)</svg>\n"
    return width < Self.width ? svg : "<div class=\"scroll\">\(svg)</div>\n"
  }
}

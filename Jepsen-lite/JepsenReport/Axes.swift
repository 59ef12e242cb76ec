/// Maps times to horizontal coordinates.
struct TimeAxis {
  let startNanoseconds: UInt64
  let endNanoseconds: UInt64
  /// X coordinate at which the axis starts. Charts with names on the left use a wider margin.
  var left = Drawing.left
  /// X coordinate at which the axis ends.
  var right = Drawing.width - Drawing.right

  func x(_ time: UInt64) -> Double {
    let span = Double(max(1, endNanoseconds - startNanoseconds))
    let clamped = min(max(time, startNanoseconds), endNanoseconds)
    let share = Double(clamped - startNanoseconds) / span
    return left + share * (right - left)
  }

  /// Draws the axis at `bottom`, with ticks, labels and vertical grid lines.
  func draw(in drawing: inout Drawing, top: Double, bottom: Double) {
    let span = Double(endNanoseconds - startNanoseconds) / 1e9
    let step = Numbers.step(upTo: span, count: min(10, Int((right - left) / 55)))
    let digits = step >= 1 ? 0 : step >= 0.1 ? 1 : step >= 0.01 ? 2 : step >= 0.001 ? 3 : 4
    var mark = (Double(startNanoseconds) / 1e9 / step).rounded(.up) * step
    while mark <= Double(endNanoseconds) / 1e9 {
      let at = x(UInt64(max(0, mark) * 1e9))
      drawing.line(at, top, at, bottom, kind: "grid")
      drawing.line(at, bottom, at, bottom + 4, kind: "axis")
      let isLast = at > drawing.width - 24
      drawing.text(
        Numbers.decimal(mark, digits) + " s", isLast ? drawing.width : at, bottom + 15,
        anchor: isLast ? "end" : "middle")
      mark += step
    }
    drawing.line(left, bottom, right, bottom, kind: "axis")
  }
}

/// Maps values to vertical coordinates, on a linear scale that starts at 0.
struct ValueAxis {
  let top: Double
  let bottom: Double
  private let step: Double
  private let ceiling: Double

  /// Creates an axis that ends at the first round value at or above `high`, with at most `steps`
  /// intervals between its ticks.
  init(upTo high: Double, steps: Int, top: Double, bottom: Double) {
    self.top = top
    self.bottom = bottom
    step = Numbers.step(upTo: max(1, high), count: steps)
    ceiling = (max(1, high) / step).rounded(.up) * step
  }

  func y(_ value: Double) -> Double { bottom - value / ceiling * (bottom - top) }

  /// Draws the axis at the start of `time`, with ticks, labels and horizontal grid lines.
  ///
  /// - Parameter label: Formats a tick's value, given the value as text.
  func draw(
    in drawing: inout Drawing, along time: TimeAxis, title: String,
    label: (Double, String) -> String = { $1 }
  ) {
    for value in stride(from: 0, through: ceiling + step / 2, by: step) {
      drawing.line(time.left, y(value), time.right, y(value), kind: "grid")
      drawing.line(time.left - 4, y(value), time.left, y(value), kind: "axis")
      drawing.text(
        label(value, Numbers.decimal(value, step < 1 ? 1 : 0)), time.left - 7, y(value) + 4,
        anchor: "end")
    }
    drawing.line(time.left, top, time.left, bottom, kind: "axis")
    drawing.verticalText(title, 10, (top + bottom) / 2)
  }
}

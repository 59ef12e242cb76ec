internal import JepsenHistory

/// Draws the dependency cycle of a witness as SVG, with one box per transaction. Labeled arrows
/// lead down from each transaction to the next, and from the last back to the first.
enum CycleDiagram {
  private static let left = 74.0
  private static let boxHeight = 24.0
  private static let rowHeight = 60.0
  private static let characterWidth = 6.6
  private static let maximumCharacters = 140

  /// Returns an empty string if the witness has no cycle.
  static func svg(_ witness: Witness) -> String {
    let steps = zip(witness.operations, witness.cycle).prefix(CyclePicture.maximumTransactions)
    let count = min(witness.cycle.count, CyclePicture.maximumTransactions)
    guard count > 0 else { return "" }
    var drawing = Drawing(height: Double(count) * rowHeight + 16, label: "Dependency cycle")
    for (row, (operation, dependency)) in steps.enumerated() {
      let top = 8 + Double(row) * rowHeight
      let whole = "T\(row + 1), process \(operation.process): \(operation.summary)"
      let text = whole.count > maximumCharacters ? whole.prefix(maximumCharacters) + "…" : whole
      drawing.rectangle(
        left, top, Double(text.count) * characterWidth + 16, boxHeight,
        kind: "operation \(operation.cssClass)", title: whole)
      drawing.text(text, left + 8, top + 16, kind: "operation-name")
      var label = String(dependency.prefix(maximumCharacters))
      if row == count - 1, witness.cycle.count > count {
        label += ", and \(witness.cycle.count - count) more transactions"
      }
      drawing.text(label, left + 36, top + boxHeight + 21, kind: "name")
      drawArrow(from: top, isLast: row == count - 1, in: &drawing)
    }
    return drawing.svg
  }

  private static func drawArrow(from top: Double, isLast: Bool, in drawing: inout Drawing) {
    let x = left + 24
    let next = top + rowHeight
    let kind = "dependency"
    guard isLast else {
      drawing.path([(x, top + boxHeight), (x, next)], kind: kind)
      return drawing.path([(x - 4, next - 7), (x, next), (x + 4, next - 7)], kind: kind)
    }
    let side = left - 36
    let first = 8 + boxHeight / 2
    drawing.path(
      [(x, top + boxHeight), (x, next), (side, next), (side, first), (left, first)], kind: kind)
    drawing.path([(left - 7, first - 4), (left, first), (left - 7, first + 4)], kind: kind)
  }
}

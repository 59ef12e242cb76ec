internal import KVText

/// A text table with aligned columns and no trailing spaces. If the table is wider than `width` (80
/// characters by default), the columns marked as elastic are truncated. Control characters in
/// cells are escaped.
package struct Table: Sendable {
  package struct Column: Sendable {
    var title: String
    var isRight: Bool
    /// Whether the column may be truncated if the table is too wide.
    var isElastic: Bool

    package static func left(_ title: String) -> Column {
      Column(title: title, isRight: false, isElastic: false)
    }
    package static func right(_ title: String) -> Column {
      Column(title: title, isRight: true, isElastic: false)
    }
    package static func elastic(_ title: String) -> Column {
      Column(title: title, isRight: false, isElastic: true)
    }
  }

  package var columns: [Column]
  package private(set) var rows: [[String]] = []
  package var width = 80

  package init(_ columns: [Column]) { self.columns = columns }

  package mutating func add(_ cells: [String]) {
    precondition(
      cells.count == columns.count,
      "invalid table row: it has \(cells.count) cells, but the table has \(columns.count) columns")
    rows.append(cells.map(\.escaped))
  }

  package func text() -> String {
    var widths = columns.map(\.title.count)
    for row in rows {
      for (index, cell) in row.enumerated() { widths[index] = max(widths[index], cell.count) }
    }
    shrink(&widths)
    var lines = [line(columns.map(\.title), widths)]
    for row in rows { lines.append(line(row, widths)) }
    return lines.joined(separator: "\n") + "\n"
  }

  /// Narrows the widest truncatable columns until the table fits, but not below 8 characters each.
  private func shrink(_ widths: inout [Int]) {
    var excess = widths.reduce(0, +) + 2 * (columns.count - 1) - width
    while excess > 0 {
      let candidates = columns.indices.filter { columns[$0].isElastic && widths[$0] > 8 }
      guard let widest = candidates.max(by: { widths[$0] < widths[$1] }) else { return }
      widths[widest] -= 1
      excess -= 1
    }
  }

  private func line(_ cells: [String], _ widths: [Int]) -> String {
    var parts: [String] = []
    for (index, cell) in cells.enumerated() {
      var shown = cell
      if cell.count > widths[index] { shown = String(cell.prefix(widths[index] - 1)) + "…" }
      let padding = String(repeating: " ", count: widths[index] - shown.count)
      parts.append(columns[index].isRight ? padding + shown : shown + padding)
    }
    return TextLayout.trimmed(parts.joined(separator: "  "))
  }
}

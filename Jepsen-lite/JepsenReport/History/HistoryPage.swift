package import JepsenHistory
internal import KVBase

/// Renders a checked history as a self-contained HTML page with a zoomable timeline.
package struct HistoryPage {
  /// A longer history is cut to the operations nearest to the witness, or to its first operations.
  package static let maximumOperations = 20_000
  private static let maximumWitnessRows = 200
  /// Longer descriptions, keys and names are truncated to this many Unicode scalars.
  private static let maximumLabel = 160
  private static let maximumSentence = 2000

  private let title: String
  private let recorded: RecordedHistory
  private let verdict: Verdict
  private let notes: [String]
  /// The index in the history of each operation of the witness.
  private let witnessIndexes: [Int?]

  /// - Parameter notes: Paragraphs that follow the verdict, such as warnings.
  package init(title: String, _ recorded: RecordedHistory, _ verdict: Verdict, notes: [String]) {
    self.title = title
    self.recorded = recorded
    self.verdict = verdict
    self.notes = notes
    witnessIndexes = verdict.witness.map(recorded.indexes(of:)) ?? []
  }

  package var html: String {
    var page = Page.head(title: "\(verdict.status.rawValue): \(title)")
    page += "<style>\n\(TimelineScript.css)\n</style>\n"
    page += "<h1>\(Markup.escaped(title)) \(Page.badge(verdict.status))</h1>\n"
    page += "<p><b>\(Markup.escaped(verdict.name))</b>: \(Self.sentence(verdict.text))</p>\n"
    for note in notes { page += "<p class=\"soft\">\(Self.sentence(note))</p>\n" }
    page += timeline + witness
    return page + "</body></html>\n"
  }

  private var timeline: String {
    let shown = selection
    guard !shown.isEmpty else { return "" }
    var text = "<h2>Timeline</h2>\n"
    if shown.count < recorded.operations.count {
      text +=
        "<p>The timeline shows only \(shown.count) of the \(recorded.operations.count) operations:"
        + (witnessIndexes.isEmpty ? " those that started first" : " those nearest to the witness")
        + ".</p>\n"
    }
    text += Page.legend(
      [
        ("operation reading", "reads"), ("operation writing", "writes"),
        ("operation refused", "failed"), ("operation unknown", "unknown: may take effect later"),
      ] + (witnessIndexes.isEmpty ? [] : [("operation marked", "witness")]))
    let marks = Dictionary(
      witnessIndexes.enumerated().compactMap { row, index in index.map { ($0, name(row)) } }
    ) { first, _ in first }
    let rows = shown.map { json($0, mark: marks[$0] ?? "") }.joined(separator: ",\n")
    let order = recorded.hasTimes ? "" : " data-untimed"
    return text + TimelineScript.controls
      + "\n<script type=\"application/json\" id=\"operations\"\(order)>[\(rows)]</script>\n"
      + "<script>\n\(TimelineScript.script)\n</script>\n"
  }

  /// The history indexes of the operations to draw, sorted by start.
  private var selection: [Int] {
    let starts = recorded.operations.indices.map(start)
    let order = starts.indices.sorted { starts[$0] < starts[$1] }
    guard order.count > Self.maximumOperations else { return order }
    let marked = Set(witnessIndexes.compactMap { $0 })
    var distances = order.map { marked.contains($0) ? 0 : order.count }
    for rank in order.indices.dropFirst() {
      distances[rank] = min(distances[rank], distances[rank - 1] + 1)
    }
    for rank in order.indices.dropLast().reversed() {
      distances[rank] = min(distances[rank], distances[rank + 1] + 1)
    }
    return order.indices.sorted { distances[$0] < distances[$1] }.prefix(Self.maximumOperations)
      .sorted().map { order[$0] }
  }

  /// A transaction without an invocation is drawn at its completion.
  private func start(_ index: Int) -> UInt64 {
    let operation = recorded.operations[index]
    let position = recorded.positions[index]
    let isInvoked = !recorded.hasEvents || position.first != position.last
    return isInvoked
      ? operation.startNanoseconds : operation.endNanoseconds ?? operation.startNanoseconds
  }

  /// Times are strings, because JavaScript's numbers cannot hold 64 bits.
  private func json(_ index: Int, mark: String) -> String {
    let operation = recorded.operations[index]
    let fields = [
      process(operation), String(start(index)),
      operation.outcome == .unknown ? "" : operation.endNanoseconds.map { String($0) } ?? "",
      operation.outcome == .mismatch ? "refused" : operation.cssClass,
      Self.label(operation.summary), recorded.positions[index].text, mark,
      operation.kind == .txn ? "" : Self.label(operation.key.displayed),
    ]
    let keys =
      operation.kind == .txn ? operation.keys.prefix(12).map { Self.label($0.displayed) } : []
    var text = ""
    // A literal "<" could end the script element.
    for scalar in (fields + keys).map(JSON.quoted).joined(separator: ",").unicodeScalars {
      if scalar == "<" { text += "\\u003c" } else { text.unicodeScalars.append(scalar) }
    }
    return "[\(text)]"
  }

  private var witness: String {
    guard let witness = verdict.witness else { return "" }
    var text = "<h2>Witness</h2>\n<div class=\"scroll\"><table class=\"long\"><tr><th></th>"
    text += "<th>process</th><th>key</th><th>operation</th><th>in the file</th></tr>\n"
    for (row, operation) in witness.operations.enumerated().prefix(Self.maximumWitnessRows) {
      var seen: Set<String> = []
      let keys = operation.keys.filter { seen.insert($0).inserted }.map(\.displayed)
      let cells = [
        name(row), process(operation), Self.label(keys.joined(separator: ", ")), operation.summary,
        witnessIndexes[row].map { recorded.positions[$0].text } ?? "",
      ]
      text += "<tr>" + cells.map { "<td>\(Self.sentence($0))</td>" }.joined() + "</tr>\n"
    }
    text += "</table></div>\n"
    let omitted = witness.operations.count - Self.maximumWitnessRows
    if omitted > 0 { text += "<p>The witness has \(omitted) more operations.</p>\n" }
    let sentences = witness.explanation.prefix(Self.maximumWitnessRows)
    text += "<ul>\n" + sentences.map { "<li>\(Self.sentence($0))</li>\n" }.joined() + "</ul>\n"
    return text + CycleDiagram.svg(witness)
  }

  private func name(_ row: Int) -> String {
    "\(verdict.witness?.spansKeys == true ? "T" : "#")\(row + 1)"
  }

  private func process(_ operation: HistoryOperation) -> String {
    let name = recorded.processNames[operation.process].map { " (\(Self.label($0.displayed)))" }
    return "\(operation.process)\(name ?? "")"
  }

  private static func sentence(_ text: String) -> String {
    Markup.escaped(label(text, maximum: maximumSentence))
  }

  private static func label(_ text: String, maximum: Int = maximumLabel) -> String {
    let shown = String(String.UnicodeScalarView(text.unicodeScalars.prefix(maximum)))
    return shown.utf8.count < text.utf8.count ? shown + "…" : shown
  }
}

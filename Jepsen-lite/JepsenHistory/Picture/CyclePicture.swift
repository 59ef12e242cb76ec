/// Renders the dependency cycle of a witness for a terminal.
///
/// ```
///  +-> T1  p0 append x 1, r y -> []
///  |    | rw on y
///  |    v
///  |   T2  p1 append y 1, r x -> []
///  |    | rw on x
///  +----+
/// ```
package enum CyclePicture {
  /// Maximum number of transactions drawn. Any further transactions are only counted.
  package static let maximumTransactions = 20

  /// Returns no lines if the witness has no cycle.
  package static func lines(_ witness: Witness, columns: Int = 80) -> [String] {
    guard !witness.cycle.isEmpty else { return [] }
    var lines: [String] = []
    let steps = zip(witness.operations, witness.cycle).prefix(maximumTransactions)
    for (row, (operation, dependency)) in steps.enumerated() {
      if row > 0 { lines.append(" |    v") }
      let name = (row == 0 ? " +-> " : " |   ") + "T\(row + 1)  "
      let indent = " |    |" + String(repeating: " ", count: name.count - 7)
      let text = WitnessPicture.wrapped(
        "p\(operation.process) \(operation.summary)", columns: columns, indent: indent)
      lines += text.prefix(1).map { name + $0.dropFirst(indent.count) } + text.dropFirst()
      lines += WitnessPicture.wrapped(dependency, columns: columns, indent: " |    | ")
    }
    let omitted = witness.cycle.count - maximumTransactions
    if omitted > 0 { lines.append(" |    : and \(omitted) more transactions") }
    return lines + [" +----+"]
  }
}

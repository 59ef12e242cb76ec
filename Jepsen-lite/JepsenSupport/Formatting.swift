/// Formats numbers for messages, with one decimal place.
package enum Tenths {
  package static func text(_ number: Double) -> String {
    let tenths = Int((abs(number) * 10).rounded())
    return (number < 0 && tenths > 0 ? "-" : "") + "\(tenths / 10).\(tenths % 10)"
  }
}

/// Formats node numbers for messages, such as `n1, n3`.
package func nodeList(_ nodes: [Int]) -> String { nodes.map { "n\($0)" }.joined(separator: ", ") }

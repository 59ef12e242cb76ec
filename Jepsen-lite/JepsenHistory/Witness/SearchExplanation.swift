/// Builds the explanation of a violation that a search found.
package enum SearchExplanation {
  private static let maximumSentences = 12

  static func facts(_ operations: [HistoryOperation]) -> [String] {
    let words = RegisterExplanation(operations, [], initial: 0)
    let shown = operations.indices.prefix(maximumSentences).map { words.fact($0) }
    let more = operations.count - shown.count
    return more > 0 ? shown + ["And \(more) more operations."] : shown
  }

  static func claim(isFromAnyState: Bool, count: Int, _ isIrreducible: Bool) -> [String] {
    var sentences: [String] = []
    if isFromAnyState {
      sentences.append(
        "The violation does not depend on any operation that ended before the listed ones started.")
    }
    sentences.append(
      "The violation holds whether or not any other concurrent operations took effect.")
    sentences.append(necessity(count, isIrreducible))
    return sentences
  }

  package static func necessity(_ count: Int, _ isIrreducible: Bool) -> String {
    if !isIrreducible {
      return "This witness may not be minimal: some of its operations may be unnecessary."
    }
    return count == 1
      ? "This operation alone is a violation."
      : "This witness is minimal: removing any one operation removes the violation."
  }
}

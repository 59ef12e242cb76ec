import KVBase
import TestSupport
import Testing

@Suite struct JSONSplitterTests {
  /// Returns each piece with its position, and then any problem.
  private func split(_ bytes: [UInt8], _ layout: JSONSplitter.Layout, chunk: Int) -> [String] {
    var splitter = JSONSplitter(layout, maximumBytes: 12)
    var rest = bytes[...]
    var found: [String] = []
    do {
      while !splitter.isAtEnd {
        splitter.add(Array(rest.prefix(chunk)), isLast: rest.isEmpty)
        rest = rest.dropFirst(chunk)
        while let piece = try splitter.next() {
          let text = String(decoding: (piece.name ?? []) + piece.bytes, as: UTF8.self)
          found.append("\(piece.line):\(piece.column) " + (piece.isOversized ? "long" : text))
        }
      }
    } catch {
      found.append("\(error.line):\(error.column) \(error)")
    }
    return found
  }

  private static let cases: [(JSONSplitter.Layout, String, [String])] = [
    (.lines, "1\n\n {\n\"123456789012\"\n2", ["1:1 1", "3:2 {", "4:1 long", "5:1 2"]),
    (.values, "[1,\"]\\\"\",]\n{\"a\":\n1}[]", ["1:2 1", #"1:4 "]\"""#, "2:1 {\"a\":\n1}"]),
    (.values, "[[1234567890123],2]", ["1:2 long", "1:18 2"]),
    (.document, "[1]\n[2]", ["1:2 1", "2:1 unexpected data after the end of the array"]),
    (
      .members(path: ["d", "r"]), #"{"r":[1],"d":{"r":[2,3],"n":4}}"#,
      [#"1:6 "r"[1]"#, "1:20 2", "1:22 3", #"1:29 "n"4"#]
    ),
  ]

  @Test(arguments: cases)
  func piecesHaveTheirPositions(layout: JSONSplitter.Layout, text: String, expected: [String]) {
    #expect(split(Array(text.utf8), layout, chunk: .max) == expected)
  }

  @Test func chunksDoNotChangeTheResult() {
    var random = SeededRandom(seed: 1)
    let marks = Array("\",\n\\[]{}: 1".utf8)
    for round in 0..<Effort.runs(20_000) {
      let (layout, text, _) = Self.cases[round % Self.cases.count]
      var bytes = Array(text.utf8)
      for _ in 0..<random.below(3) {
        bytes[Int(random.below(UInt64(bytes.count)))] =
          marks[Int(random.below(UInt64(marks.count)))]
      }
      let pieces = split(bytes, layout, chunk: 1 + Int(random.below(5)))
      #expect(pieces == split(bytes, layout, chunk: .max), "round \(round)")
    }
  }
}

import KVBase
import Testing

@testable import KVRedisCommands

@Suite struct GlobPatternTests {
  /// The matches are those of Valkey 9.1.
  @Test(arguments: [
    ("[", ""), ("[a", "a"), ("[]a]", ""), ("[a-]", "] ^ a"), ("[a-", "- a"), ("[c-a]", "a b"),
    ("[\\]]", "]"), ("\\", "\\"), ("\\a", "a"), ("[\\a-c]", "- a"), ("[^a-b]", "- \\ ] ^"),
    ("a[^", "ab"), ("a**", "a ab abab"), ("*ab", "ab abab"), ("?*a?", "abab"),
  ])
  func matchesLikeValkey(pattern: String, expected: String) {
    let glob = GlobPattern(Bytes(pattern))
    let keys = ["-", "\\", "]", "^", "a", "ab", "abab", "b"].filter { glob.matches(Bytes($0)) }
    #expect(keys.joined(separator: " ") == expected)
  }

  @Test(arguments: [0...255, 0...0, 100...127, 127...128, 128...200] as [ClosedRange<UInt8>])
  func aRangeContainsExactlyItsBytes(range: ClosedRange<UInt8>) {
    let glob = GlobPattern(Bytes([UInt8(ascii: "["), range.lowerBound, 45, range.upperBound]))
    #expect((UInt8.min...UInt8.max).filter { glob.matches(Bytes([$0])) } == Array(range))
    var set = GlobSet()
    let inside = Bytes([UInt8(ascii: "["), range.lowerBound, 45, range.upperBound])
    let outside = Bytes(Array("[^".utf8) + inside.array.dropFirst())
    for pattern in [inside, outside] { set.insert(pattern) }
    for byte in UInt8.min...UInt8.max {
      #expect(set.patterns(matching: Bytes([byte])) == [range.contains(byte) ? inside : outside])
    }
  }

  @Test func aSetAgreesWithItsPatternsWhileItChanges() {
    var random = SeededRandom(seed: 1)
    func text(of parts: [String], upTo count: UInt64) -> Bytes {
      Bytes(
        (0...random.below(count)).map { _ in parts[Int(random.below(UInt64(parts.count)))] }
          .joined())
    }
    var set = GlobSet()
    var patterns: [Bytes] = []
    var matches = 0
    for round in 0..<400 {
      let pattern = text(of: ["a", "b", "*", "*", "?", "[^a]", "\\*"], upTo: 8)
      if !patterns.contains(pattern) { patterns.append(pattern) }
      set.insert(pattern)
      while round % 100 == 99, patterns.count > 10 {
        set.remove(patterns.remove(at: Int(random.below(UInt64(patterns.count)))))
      }
      let key = text(of: ["a", "b", "*"], upTo: 6)
      let expected = patterns.filter { GlobPattern($0).matches(key) }
      #expect(set.patterns(matching: key) == expected)
      matches += expected.count
    }
    #expect(matches > 400)
  }

  /// An insertion takes one step for each byte that an element lists.
  @Test(arguments: [("a", 1), ("?", 0), ("[^a]", 1)])
  func aWildcardCostsASetNoMoreThanALiteral(element: String, steps: Int) {
    var set = GlobSet()
    set.insert(Bytes(String(repeating: element, count: 100)))
    #expect(set.listed.joined().reduce(0) { $0 + $1.nonzeroBitCount } == 100 * steps)
  }

  @Test func thePrefixEndsAtTheFirstWildcard() {
    #expect(GlobPattern("user\\*:?x").literalPrefix == "user*:")
  }

  @Test func manyStarsDoNotTakeExponentialTime() {
    let glob = GlobPattern(Bytes(String(repeating: "a*", count: 100) + "b"))
    #expect(!glob.matches(Bytes(String(repeating: "a", count: 4096))))
  }
}

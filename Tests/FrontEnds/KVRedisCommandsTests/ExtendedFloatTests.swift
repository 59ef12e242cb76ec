#if arch(x86_64)
  import Foundation
  import KVBase
  import Testing

  @testable import KVRedisCommands

  @Suite struct ExtendedFloatTests {
    @Test func sumsEqualThoseOfTheProcessor() throws {
      var random = SeededRandom(seed: 1)
      func number() -> String {
        let sign = random.next() % 2 == 0 ? "-" : ""
        let digits = random.next() >> (random.next() % 64)
        let power = Int(random.next() % 80) - 60
        // Hexadecimal numbers with 65 to 68 bits often lie halfway between two neighbors.
        return random.next() % 2 == 0
          ? "\(sign)\(digits)e\(power / 2)"
          : "\(sign)0x\(String(random.next(), radix: 16)).\(digits % 10)p\(power)"
      }
      for _ in 0..<1000 {
        let a = number()
        let b = number()
        var expected = String(format: "%.17Lf", try #require(Float80(a)) + #require(Float80(b)))
        while expected.last == "0" { expected.removeLast() }
        if expected.last == "." { expected.removeLast() }
        let sum = try #require(ExtendedFloat(Bytes(a))).adding(#require(ExtendedFloat(Bytes(b))))
        #expect(sum?.decimal == (expected == "-0" ? "0" : expected), "\(a) + \(b)")
      }
    }
  }
#endif

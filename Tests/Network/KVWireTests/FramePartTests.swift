import KVBase
import Testing

@testable import KVWire

@Suite struct FramePartTests {
  /// Returns the payloads that these parts of "abc" and "def" complete.
  private func joined(_ order: [Int], from first: UInt32 = 1) throws -> [Bytes] {
    var joiner = FrameJoiner()
    return try order.compactMap { at in
      let part = FramePart(
        .data, number: first &+ UInt32(at), isFirst: at % 3 == 0, isLast: at % 3 == 2)
      return try joiner.add(part, Bytes([UInt8(ascii: "a") + UInt8(at)]))
    }
  }

  @Test func theStreamHasItsGoldenBits() {
    #expect(FramePart(.transfer, number: 0x123, isFirst: true, isLast: false).stream == 0x1236)
    #expect(FramePart(.data, number: 1, isFirst: false, isLast: true).stream == 0x19)
  }

  @Test(arguments: [1, 1 << 28 - 2, UInt32.max - 1] as [UInt32])
  func partsAreJoinedAcrossTheEndOfTheCounter(first: UInt32) throws {
    #expect(try joined([0, 1, 2, 3, 4, 5], from: first) == ["abc", "def"])
  }

  @Test func aMisplacedPartLosesOnlyItsOwnPayload() throws {
    #expect(try joined([0, 1, 1, 2, 2, 3, 4, 5]) == ["abc", "def"])
    #expect(try joined([0, 2, 1, 3, 4, 5]) == ["def"])
    #expect(try joined([0, 1, 4, 5]).isEmpty)
  }

  @Test func aPayloadCannotExceedAFrame() throws {
    var joiner = FrameJoiner()
    let half = Bytes(Array(repeating: 0, count: Frame.payloadLimit / 2 + 1))
    _ = try joiner.add(FramePart(.data, number: 1, isFirst: true, isLast: false), half)
    #expect(throws: WireError.self) {
      _ = try joiner.add(FramePart(.data, number: 2, isFirst: false, isLast: false), half)
    }
  }
}

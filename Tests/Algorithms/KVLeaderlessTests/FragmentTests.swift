import KVBase
import Testing

@testable import KVLeaderless

@Suite struct FragmentTests {
  private static func records(sequence: UInt64) -> (APEntries, [Bytes]) {
    let entries = APEntries(sequence: sequence, entries: [.fence(HybridTime(7)), .clear])
    var writer = ByteWriter()
    entries.encode(into: &writer)
    return (entries, APDataRecords.split(writer.take(), size: 8))
  }

  private static func decoded(_ payloads: [Bytes]) throws -> [APEntries] {
    var records = APDataRecords()
    return try payloads.compactMap { try records.decode($0) }
  }

  /// The log loses the first fragments to a release, and the last ones to a crash.
  @Test(arguments: 0..<3)
  func aBatchThatMissesAFragmentIsSkipped(missing: Int) throws {
    var (_, incomplete) = Self.records(sequence: 1)
    incomplete.remove(at: missing)
    let (entries, complete) = Self.records(sequence: 2)
    #expect(try Self.decoded(incomplete + complete) == [entries])
  }

  @Test func fragmentsOfDifferentPayloadsAreNotCombined() throws {
    let first = Self.records(sequence: 1).1
    let second = Self.records(sequence: 2).1
    #expect(try Self.decoded([first[0], second[1], second[2]]).isEmpty)
  }

  @Test(arguments: [(1 << 30, 0), (4, 2)])
  func impossibleSizesAreRejected(total: Int, offset: Int) {
    var writer = ByteWriter()
    Fragment(checksum: 1, totalBytes: total, offset: offset, bytes: "abc").encode(into: &writer)
    var reader = ByteReader(writer.take())
    #expect(throws: WireError.self) { try Fragment(from: &reader) }
  }
}

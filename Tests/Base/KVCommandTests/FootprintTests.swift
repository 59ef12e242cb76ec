import KVBase
import KVCommand
import Testing

@Suite struct FootprintTests {
  /// Two ranges that overlap share one of their lower bounds, so these keys show every conflict.
  private let keys: [Bytes] = ["", "a", "a\0", "b", "c", "ca", "d", "e", "f", "g"]

  @Test func conflictsEqualThoseOfSetsOfKeys() {
    var random = SeededRandom(seed: 1)
    func key() -> Bytes { keys[Int(random.below(UInt64(keys.count)))] }
    func range() -> KeyRange {
      if random.chance(1, in: 2) { return KeyRange(key: key()) }
      return KeyRange(from: key(), to: random.chance(1, in: 8) ? nil : key())
    }
    for _ in 0..<2_000 {
      let lists = (0..<4).map { _ in (0..<random.below(4)).map { _ in range() } }
      let expected = keys.contains { key in
        let has = lists.map { $0.contains { $0.contains(key) } }
        return has[1] && (has[2] || has[3]) || has[0] && has[3]
      }
      let first = Footprint(.default, reads: lists[0], writes: lists[1])
      let second = Footprint(.default, reads: lists[2], writes: lists[3])
      #expect(first.conflicts(with: second) == expected, "\(lists)")
      #expect(!first.conflicts(with: Footprint(KeyspaceID(2), writes: lists[3])))
    }
  }

  @Test(arguments: [(false, false, "b c ca d"), (true, false, "b c"), (true, true, "c ca d")])
  func aFullPageEndsAtItsLastRecord(more: Bool, descending: Bool, expected: String) {
    let scan = ScanCommand(
      keyspace: .default, from: "b", to: "e", descending: descending, keysOnly: false, limit: 1)
    let found = ScannedRecord(key: "c", record: Record(version: .zero, value: ""))
    let read = Footprint(.scan(scan), .page([found], more: more))
    let covered = keys.filter { read.conflicts(with: Footprint(.default, writing: $0)) }
    #expect(covered.compactMap(\.text).joined(separator: " ") == expected)
  }
}

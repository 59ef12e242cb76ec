import Foundation
import KVBase
import KVRocks
import KVState
import TestSupport
import Testing

@Suite struct BlockScanTests {
  /// One view serves many scans, so its iterator gets new bounds in every position and state.
  @Test(arguments: 1...6 as ClosedRange<UInt64>)
  func aReusedIteratorReturnsTheRowsOfItsSnapshot(seed: UInt64) throws {
    let directory = try TemporaryDirectory()
    let store = try RocksStore(path: directory.url.path)
    var random = SeededRandom(seed: seed)
    var model = [Bytes: Bytes]()
    func key() -> Bytes { Bytes("k\(1000 + random.below(400))") }
    // The last level gets eight files, and the rounds fill level 0 and the memtable.
    for file in 0..<8 {
      let loader = store.makeLoader()
      for name in (0..<50).map({ Bytes("k\(1000 + 50 * file + $0)") }) {
        model[name] = Bytes(Array(repeating: 9, count: 500))
        try loader.append(key: name, value: model[name] ?? "")
      }
      try loader.ingest()
    }
    for round in 0..<4 {
      for _ in 0..<100 {
        let name = key()
        let size = [0, 40, 300, 300, 3000, 9000][Int(random.below(6))]
        if random.chance(1, in: 4) {
          model[name] = nil
          try store.write { $0.delete(key: name) }
        } else {
          let value = Bytes(Array(repeating: UInt8(round), count: size))
          model[name] = value
          try store.put(name, value)
        }
      }
      if round < 3 { try store.flush() }
    }
    if seed == 1 {
      try store.write { $0.deleteRange(from: "k1100", to: "k1150") }
      model = model.filter { $0.key < "k1100" || $0.key >= "k1150" }
    }
    let view = try store.makeView(forScansOf: Int(seed))
    try store.put("k1200", "later")
    let sorted = model.sorted { $0.key < $1.key }.map { [$0.key, $0.value] }
    for scan in 0..<300 {
      let from = key()
      let descending = scan / 40 % 2 == 1
      let limit = 1 + Int(random.below(20))
      let to = random.chance(1, in: 2) ? key() : Bytes(from.array.dropLast() + [UInt8(ascii: "9")])
      var found: [[Bytes]] = []
      try view.scan(from: from, to: to, descending: descending) { key, value in
        found.append([key, value])
        return found.count < limit
      }
      let inRange = sorted.filter { from <= $0[0] && $0[0] < to }
      let isEqual = found == Array((descending ? inRange.reversed() : inRange).prefix(limit))
      #expect(isEqual, "scan \(scan) from \(from) to \(to)")
    }
  }
}

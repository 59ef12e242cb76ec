import KVBase
import KVRocks
import KVState

/// Performs the same random operations on a `RocksStore` and a `MemoryState`.
struct StoreComparison {
  private var random: SeededRandom
  private let fixture: RocksFixture
  private let keys = (0..<300).map { Bytes("k\($0)") }
  private let model = MemoryState()
  private var views: [(rocks: RocksView, model: MemoryStateView)] = []

  init(seed: UInt64) throws {
    random = SeededRandom(seed: seed)
    fixture = try RocksFixture()
  }

  /// Returns the first step at which the stores disagree, or `nil` if they never do.
  mutating func firstDifference(steps: Int) throws -> Int? {
    for step in 0..<steps where try !agreeOnStep() { return step }
    return try fixture.store.makeView().all() == model.makeView().all() ? nil : steps
  }

  private mutating func agreeOnStep() throws -> Bool {
    let store = fixture.store
    let key = key()
    switch random.below(1000) {
    case 0..<3:
      try store.flush()
      return try keys.allSatisfy { try store.get($0, tier: .persisted) == expected($0) }
    case 3..<6:
      let value = value()
      for loader: any StateLoader in [store.makeLoader(), model.makeLoader()] {
        try loader.append(key: key, value: value)
        try loader.ingest()
      }
    case 6..<16:
      views = views.suffix(2) + [(try store.makeView(), try model.makeView())]
    case 16..<22:
      let to = self.key()
      return try store.mayContain(from: key, to: to, tier: .all)
        || !model.mayContain(from: key, to: to, tier: .all)
    case 22..<150:
      // An old view offers outdated values to the cache.
      for view in views where try view.rocks.get(key) != view.model.get(key) { return false }
    case 150..<400:
      var batch = batch()
      try store.write(&batch)
      try model.write(&batch)
    default: break
    }
    let tier: ReadTier = random.chance(1, in: 2) ? .memory : .all
    let found = try store.get(key, tier: tier)
    return try found == expected(key) || (found == .incomplete && tier == .memory)
  }

  /// The model is never flushed, so the planted faults do not affect it.
  private func expected(_ key: Bytes) throws -> StateLookup { try model.get(key, tier: .all) }

  private mutating func key() -> Bytes {
    keys[Int(random.below(random.chance(1, in: 2) ? 12 : UInt64(keys.count)))]
  }

  /// Values often have equal sizes. A few exceed the cache's or the write buffer's limit.
  private mutating func value() -> Bytes {
    let count =
      random.chance(1, in: 60)
      ? random.below(12_000) : random.chance(1, in: 2) ? 40 : random.below(4) * 150
    return Bytes([UInt8](repeating: UInt8(random.below(256)), count: Int(count)))
  }

  private mutating func batch() -> MemoryBatch {
    var batch = MemoryBatch()
    for _ in 0..<random.below(6) {
      switch random.below(200) {
      case 0: batch.deleteRange(from: key(), to: key())
      case 1..<40: batch.delete(key: key())
      default: batch.put(key: key(), header: Bytes(), value: value())
      }
    }
    return batch
  }
}

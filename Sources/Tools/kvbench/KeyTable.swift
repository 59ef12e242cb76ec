internal import KVBase

/// The keys of the workload, for one thread. Shared keys would make the threads contend for their
/// reference counts. Up to 2,000,000 keys in total are precomputed, so that calls do not allocate.
/// They share one buffer, because a reference count for each key would cost a cache miss per call.
struct KeyTable: Sendable {
  private static let precomputedLimit = 2_000_000

  private let precomputed: Bytes
  private let keyBytes = Self.key(0).count

  init(count: Int, threads: Int) {
    let indexes = 0..<min(count, Self.precomputedLimit / threads)
    precomputed = Bytes(indexes.flatMap { Self.key($0).array })
  }

  subscript(index: Int) -> Bytes {
    let start = index * keyBytes
    return start < precomputed.count ? precomputed[start..<start + keyBytes] : Self.key(index)
  }

  /// Returns the key `key-%012d` for `index`.
  static func key(_ index: Int) -> Bytes {
    var bytes = Array("key-000000000000".utf8)
    var remaining = index
    var at = bytes.count - 1
    while remaining > 0, at > 3 {
      bytes[at] = UInt8(48 + remaining % 10)
      remaining /= 10
      at -= 1
    }
    return Bytes(bytes)
  }
}

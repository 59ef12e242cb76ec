internal import KVBase
internal import KVCommandLine

/// The share of writes and the length of scans. With Zipfian keys, these two settings give the core
/// workloads A, B, C and E of Cooper et al., "Benchmarking Cloud Serving Systems with YCSB" (2010).
struct Mix: Sendable {
  static let longestScan = 100

  private let writePercent: UInt64
  private let shortestScan: Int

  init(_ settings: Settings, op: Plan.Operation) throws {
    let writes = try settings.integer("writes", in: UInt64(0)...100)
    guard writes == nil || op == .mixed || op == .scan else {
      throw UsageError("--writes requires --op mixed or --op scan")
    }
    let shortest = try settings.integer("min-scan", in: 1...Self.longestScan)
    guard shortest == nil || op == .scan else { throw UsageError("--min-scan requires --op scan") }
    writePercent = writes ?? (op == .mixed ? 50 : 0)
    shortestScan = shortest ?? Self.longestScan
  }

  func isWrite(_ random: inout SeededRandom) -> Bool { random.below(100) < writePercent }

  func scanLength(_ random: inout SeededRandom) -> Int {
    shortestScan + Int(random.below(UInt64(Self.longestScan - shortestScan + 1)))
  }

  /// Returns a new key that sorts after a random one of the `keys` loaded keys. Inserts therefore
  /// spread over the key range, like the hashed keys of YCSB.
  static func newKey(among keys: Int, _ random: inout SeededRandom) -> Bytes {
    let neighbor = KeyTable.key(Int(random.below(UInt64(keys))))
    return Bytes(neighbor.array + Array("-\(String(random.next(), radix: 16))".utf8))
  }
}

internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVWire

/// A closed-loop load like that of `kvbench`, with random keys and 256-byte values.
struct ProbeLoad {
  private static let keys = (0..<1000).map { Bytes("key-00000000\(1000 + $0)") }
  private static let value = Bytes(Array(repeating: 118, count: 256))
  private let cluster: ProbeCluster
  private var options = CallOptions()
  private var random = SeededRandom(seed: 1)

  /// Creates the keyspace if the mode needs one, and stores all keys.
  init(_ cluster: ProbeCluster, isAP: Bool) throws {
    self.cluster = cluster
    if isAP {
      try run(1, concurrency: 1) { _, _ in
        .createKeyspace(name: "ap", mode: .ap, quorum: APSettings())
      }
      try cluster.idle(for: .seconds(1))
      options = CallOptions(keyspace: "ap")
      options.consistency = .quorum
    }
    try run(Self.keys.count, concurrency: 64) { number, _ in
      .mutate(key: Self.keys[number], .put(value: Self.value))
    }
  }

  mutating func run(_ count: Int, concurrency: Int, writes: Bool) throws {
    try run(count, concurrency: concurrency) { _, random in
      let key = Self.keys[Int(random.below(UInt64(Self.keys.count)))]
      return writes ? .mutate(key: key, .put(value: Self.value)) : .get(key: key)
    }
  }

  private mutating func run(
    _ count: Int, concurrency: Int, _ operation: (Int, inout SeededRandom) -> ClientOperation
  ) throws {
    var started = 0
    var ended = 0
    var random = random
    let options = options
    func start(on client: ProbeClient) {
      guard started < count else { return }
      client.call(operation(started, &random), id: CallID(UInt64(started)), options)
      started += 1
    }
    for number in 0..<concurrency { start(on: cluster.clients[number % cluster.clients.count]) }
    while ended < count {
      try cluster.turn { client, _, outcome in
        switch outcome {
        case .applied, .stored, .record(.some, _), .values: ended += 1
        default: fatalError("an operation has failed: \(outcome)")
        }
        start(on: client)
      }
    }
    self.random = random
  }
}

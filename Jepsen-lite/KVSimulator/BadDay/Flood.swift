import KVBase
import KVClientCore
import KVCommand
import KVWire

/// Clients that put large values at a fixed rate, whether or not their calls complete. Each burst
/// writes one key, and offers twice the bytes that a thin link to its replicas can carry.
struct Flood {
  static let clientCount: Int = 3
  /// The time between two puts, in nanoseconds.
  static let interval: UInt64 = 25_000_000
  private static let keyCount: UInt64 = 6

  private let clients: [PolledClient]
  private let value: Bytes
  private var random: SeededRandom
  private var calls: [(client: PolledClient, call: CallID)] = []
  /// The key of the current burst, or `nil` between two bursts.
  private var key: Bytes?
  private var nextChange: UInt64 = 0

  init(_ clients: [SimulatedClient], linkBytesPerSecond: UInt64, random: SeededRandom) {
    self.clients = clients.map { PolledClient($0) }
    self.random = random
    let size = Int(2 * linkBytesPerSecond * Self.interval / 1_000_000_000)
    value = Bytes(String(repeating: ".", count: size))
  }

  var isActive: Bool { key != nil }

  func client(_ index: Int) -> PolledClient? { clients.first { $0.client.index == index } }

  mutating func act(_ world: World) {
    calls.removeAll { client, call in
      guard let outcome = client.takeOutcome(of: call) else { return false }
      if case .rejected(let failure) = outcome, failure.reason == .overloaded {
        world.count(.shedPuts)
      }
      return true
    }
    if world.time >= nextChange {
      key = isActive ? nil : Bytes("flood-\(random.below(Self.keyCount))")
      // The longest bursts outlast the time that a backup or a move may take.
      nextChange = world.time + 2_000_000_000 + random.below(isActive ? 24 : 12) * 1_000_000_000
      world.record(12, 4, nextChange, "the flood \(isActive ? "begins" : "ends")")
    }
    guard let key else { return }
    let client: PolledClient = clients[Int(random.below(UInt64(clients.count)))]
    calls.append((client, client.call(.mutate(key: key, .put(value: value)), in: world)))
  }
}

internal import KVBase
internal import KVFrontEnd
internal import KVLoop
internal import KVTLS
internal import Synchronization

/// The connections and counters of all loops of a port, for `CLIENT LIST` and `INFO`.
final class PortDirectory: Sendable {
  /// A loop counts its own commands, so that the loops do not contend for one counter.
  final class Counter: Sendable { let value = Atomic(0) }

  private struct State {
    var lastID: UInt64 = 0
    var accepted = 0
    var rejected = 0
  }

  let started = SystemClock.instant()
  let peers: RedisPeers
  let pendingSubscriptions: PendingSubscriptions
  let subscriptionQueries: RequestGate
  let commands: [Counter]
  let runID = Crypto.randomBytes(20).hexadecimal
  let clients = ClientList()
  let masters: Locked<HeldMasters> = Locked(HeldMasters())
  let connected = Atomic(0)
  let blocked = Atomic(0)
  let port = Atomic<UInt16>(0)
  private let state = Locked(State())

  init(_ loops: PortLoops, peers: RedisPeers, limits: RedisLimits) {
    self.peers = peers
    commands = loops.all.map { _ in Counter() }
    pendingSubscriptions = PendingSubscriptions(on: loops, limits: limits)
    subscriptionQueries = RequestGate("PUBSUB commands", limit: limits.subscriptionQueries)
  }

  func nextID() -> UInt64 {
    state.withLock {
      $0.lastID += 1
      return $0.lastID
    }
  }

  func countAdmission() { state.withLock { $0.accepted += 1 } }
  func countRejection() { state.withLock { $0.rejected += 1 } }

  /// The fields of `INFO stats`. No key is ever evicted.
  var statistics: [String] {
    let (accepted, rejected) = state.withLock { ($0.accepted, $0.rejected) }
    let total = commands.reduce(0) { $0 + $1.value.load(ordering: .relaxed) }
    return [
      "total_connections_received:\(accepted)", "total_commands_processed:\(total)",
      "rejected_connections:\(rejected)", "evicted_keys:0",
    ]
  }
}

internal import KVBase
internal import KVFrontEnd
internal import KVLoop
internal import Synchronization

/// The connections and counters of all loops of a port, for `CLIENT LIST` and `INFO`.
final class PortDirectory: Sendable {
  struct Client: Sendable {
    let id: UInt64
    let remote: String
    let connected: Instant
    var name = ""
    /// `nil` before the client has authenticated.
    var user: String?
    var database = 0
    var isRESP3 = false
    var library = (name: "", version: "")
    var isBlocked = false
    var isSubscribed = false
  }

  /// A loop counts its own commands, so that the loops do not contend for one counter.
  final class Counter: Sendable { let value = Atomic(0) }

  private struct State {
    var clients: [UInt64: Client] = [:]
    var lastID: UInt64 = 0
    var accepted = 0
    var rejected = 0
  }

  let started = SystemClock.instant()
  let subscriptions = Locked(SubscriptionCounts())
  let pendingSubscriptions: PendingSubscriptions
  let subscriptionQueries: RequestGate
  let commands: [Counter]
  let port = Atomic<UInt16>(0)
  private let state = Locked(State())

  init(_ loops: PortLoops, limits: RedisLimits) {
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

  func add(_ client: Client) {
    state.withLock {
      $0.clients[client.id] = client
      $0.accepted += 1
    }
  }

  /// Ignores a client that was refused or has been removed.
  func update(_ client: Client) {
    state.withLock { if $0.clients[client.id] != nil { $0.clients[client.id] = client } }
  }

  func remove(_ id: UInt64) { state.withLock { $0.clients[id] = nil } }
  func countRejection() { state.withLock { $0.rejected += 1 } }

  /// Oldest first.
  var clients: [Client] { state.withLock { Array($0.clients.values) }.sorted { $0.id < $1.id } }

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

import KVBase
import KVClientCore
import KVCommand
import KVLeaderless
import KVWire

/// The calls in flight of one `ClientThread`. Passes their transactions and linearizable reads to
/// `TransactionChecks`.
struct CheckedCalls {
  private struct Pending {
    var operation: ClientOperation
    var keyspace: KeyspaceID
    /// For each group, the highest index that was acknowledged before the call started.
    var minimumIndexes: [UInt64]
  }

  let client: SimulatedClient
  let world: World
  /// The default keyspace and the pinned one.
  let keyspaces: [KeyspaceDescriptor]
  let thread: Int
  private var pending: [CallID: Pending] = [:]

  init(client: SimulatedClient, world: World, keyspaces: [KeyspaceDescriptor], thread: Int) {
    self.client = client
    self.world = world
    self.keyspaces = keyspaces
    self.thread = thread
  }

  var isLoadRunning: Bool { world.time < world.loadEnds }

  /// The planted fault, for the state machines that run in the client.
  var plant: FaultPlanting.Plant? { world.options.plant(on: NodeID(1)) }

  func wake(after nanoseconds: UInt64) {
    world.schedule(.threadWake(thread), at: world.time + nanoseconds)
  }

  mutating func start(_ operation: ClientOperation, _ options: CallOptions) -> CallID {
    let keyspace = keyspaces.first { $0.name == options.keyspace }?.id ?? .sagas
    var operation = operation
    if case .transaction(var transaction) = operation {
      transaction.keyspace = keyspace
      operation = .transaction(transaction)
      world.observer.transactions.invoked(transaction, at: world.time)
    }
    let call = client.call(operation, options: options, world)
    pending[call] = Pending(
      operation: operation, keyspace: keyspace,
      minimumIndexes: world.observer.effects.minimumIndexes)
    world.record(
      12, UInt64(thread), call.rawValue,
      "thread \(thread) starts call \(call.rawValue) in \(options.keyspace): \(operation)")
    return call
  }

  /// Checks the outcome. Returns false if the call belongs to another thread.
  mutating func finish(_ id: CallID, _ outcome: Outcome) -> Bool {
    guard let call = pending.removeValue(forKey: id) else { return false }
    world.record(
      13, UInt64(thread), id.rawValue, "thread \(thread) completes call \(id.rawValue): \(outcome)")
    switch (call.operation, outcome) {
    case (.transaction(let transaction), .applied(let result, let receipt)):
      world.observer.transactions.responded(
        result, to: transaction, in: receipt.group, minimumIndexes: call.minimumIndexes)
      checkOrder(of: call, receipt)
      guard case .transaction(let whole) = result else { break }
      for mark in whole.indexes {
        world.observer.effects.acknowledge(mark.position, group: GroupID(partition: mark.partition))
      }
    case (.transaction(let transaction), .rejected): world.observer.transactions.close(transaction)
    case (.get(let key), .record(let record, let receipt)):
      world.observer.transactions.read(
        record, KeyName(call.keyspace, key), receipt,
        minimumIndex: call.minimumIndexes[Int(receipt.group.rawValue)])
      checkOrder(of: call, receipt)
    case (.mutate, .applied(_, let receipt)): checkOrder(of: call, receipt)
    case (.redis(let request, _), .applied(.redis(let result), let receipt))
    where result.status == .done:
      world.observer.redis.counts[.reply, default: 0] += 1
      world.observer.transactions.rewrote(
        request.commandList[0][1], replies: result.replyList, in: receipt.group,
        minimumIndex: call.minimumIndexes[Int(receipt.group.rawValue)])
    default: break
    }
    return true
  }

  private func checkOrder(of call: Pending, _ receipt: Receipt) {
    world.observer.effects.checkRealTime(
      receipt.index, group: receipt.group, minimumIndexes: call.minimumIndexes,
      what: "\(call.operation)")
    world.observer.effects.acknowledge(receipt.index, group: receipt.group)
  }
}

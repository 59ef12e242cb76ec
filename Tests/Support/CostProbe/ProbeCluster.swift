internal import AllocationCounter
internal import KVBase
internal import KVClientCore
internal import KVNodeContract
internal import KVNodeCore

/// The work of all nodes and clients together.
struct Costs {
  var allocations = 0
  /// Messages between nodes. A frame holds any number of them.
  var messages = 0
  var socketWrites = 0
  var syncs = 0
}

/// Three nodes and their clients on one thread, with a simulated clock. The same load therefore
/// always has the same costs.
final class ProbeCluster {
  private static let turnsPerTick: UInt64 = 20
  private(set) var nodes: [ProbeNode] = []
  private(set) var clients: [ProbeClient] = []
  private(set) var now = Now(instant: .zero, wallMilliseconds: 0)
  var costs = Costs()
  private var turns: UInt64 = 0

  init(partitions: Int, clients count: Int, folder: String) throws {
    advanceClock()
    for id: UInt32 in 1...3 {
      var configuration = NodeConfiguration(
        node: NodeID(id),
        members: (1...3).map { .init(node: NodeID($0), address: "127.0.0.1:\($0)") },
        directoryID: UInt64(id))
      configuration.partitions = partitions
      nodes.append(try ProbeNode(configuration, folder: folder, in: self))
    }
    clients = (1...count).map { ProbeClient(seed: UInt64($0), in: self) }
  }

  private func advanceClock() {
    turns += 1
    let elapsed = turns * NodeConfiguration.tickInterval.nanoseconds / Self.turnsPerTick
    now = Now(
      instant: Instant(nanoseconds: 1_000_000_000 + elapsed),
      wallMilliseconds: 1_700_000_000_000 + elapsed / 1_000_000)
  }

  func connect(to address: String) -> Channel {
    guard let node = nodes.first(where: { $0.address == address }) else {
      fatalError("no node has the address \(address)")
    }
    return node.accept()
  }

  /// Runs one event loop iteration of every client and every node.
  func turn(_ completed: (ProbeClient, CallID, Outcome) -> Void) throws {
    let before = thread_allocation_count()
    advanceClock()
    for client in clients { try client.turn(completed) }
    for node in nodes { try node.turn(ticks: turns.isMultiple(of: Self.turnsPerTick)) }
    costs.allocations += thread_allocation_count() - before
  }

  func idle(for duration: TimeAmount) throws {
    let end = now.instant + duration
    while now.instant < end { try turn { _, _, _ in } }
  }

  /// Not inlined, so that a profile shows this work apart from that of the nodes.
  @inline(never) func countMessages(in payload: Bytes) {
    let before = thread_allocation_count()
    var reader = ByteReader(payload)
    var envelope: PeerEnvelope?
    while !reader.isAtEnd, (try? PeerPayload(from: &reader, after: &envelope)) != nil {
      costs.messages += 1
    }
    costs.allocations -= thread_allocation_count() - before
  }
}

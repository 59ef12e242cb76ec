internal import KVBase
internal import KVClientCore
internal import KVWire

/// A `ClientCore` that is connected to a `ProbeCluster`.
final class ProbeClient {
  private unowned let cluster: ProbeCluster
  private var core: ClientCore
  private var outputs = ClientOutputs()
  private var executing = ClientOutputs()
  private var channels: [(peer: PeerID, channel: Channel)] = []

  init(seed: UInt64, in cluster: ProbeCluster) {
    self.cluster = cluster
    core = ClientCore(
      settings: ClientSettings(endpoints: cluster.nodes.map { Endpoint(address: $0.address) }),
      random: SeededRandom(seed: seed), now: cluster.now)
  }

  func call(_ operation: ClientOperation, id: CallID, _ options: CallOptions) {
    core.call(id, operation, options: options, now: cluster.now, into: &outputs)
  }

  /// Runs one event loop iteration. `completed` may start further calls.
  func turn(_ completed: (ProbeClient, CallID, Outcome) -> Void) throws {
    let now = cluster.now
    if let due = core.nextDeadline, due <= now.instant { core.tick(now: now, into: &outputs) }
    for (peer, channel) in channels {
      try channel.receive {
        core.received($0.type, stream: $0.stream, $0.payload, from: peer, now: now, into: &outputs)
      }
    }
    while !outputs.isEmpty {
      swap(&outputs, &executing)
      for step in executing.steps { execute(step) }
      for completion in executing.completions {
        completed(self, completion.call, completion.outcome)
      }
      executing.removeAll()
    }
    for (_, channel) in channels where channel.flush() { cluster.costs.socketWrites += 1 }
  }

  private func execute(_ step: ClientOutputs.Step) {
    switch step {
    case .connect(let peer):
      channels.append((peer, cluster.connect(to: core.address(of: peer))))
      core.opened(peer, isConfidential: true, now: cluster.now, into: &outputs)
    case .send(let send):
      channels.first { $0.peer == send.peer }?.channel.send(send.type, send.stream) {
        $0.append(from: executing.sendBytes, send.start..<send.end)
      }
    case .close(let peer), .closeAfterSending(let peer): channels.removeAll { $0.peer == peer }
    }
  }
}

package import KVAccess
package import KVBase
package import KVNodeContract
internal import KVRedisStore

/// The state that the nodes share so that their Redis ports act as one server: scan cursors and the
/// counts of subscriptions. A node without a Redis port has it too, because it runs scripts.
package final class RedisPeers: Sendable {
  package typealias Send = @Sendable (PortMessage.Topic, Bytes, NodeID) -> Void

  private struct Sender { let send: Send }

  /// The number of counts that change while publishers wait for the lock.
  private static var countsPerStep: Int { 1024 }

  let cursors: ScanCursors
  let own = Locked(OwnCounts())
  /// The sum over this node and the connected ones.
  let subscriptions = Locked(SubscriptionCounts(), isFair: true)
  private let sender = Locked<Sender?>(nil)
  /// `nil` announces a change of `own`.
  private let inbox = AsyncStream.makeStream(
    of: PortEvent?.self, bufferingPolicy: .bufferingOldest(RedisLimits.peerEvents))

  package init() {
    cursors = ScanCursors { [sender] payload, node in
      sender.withLock { $0 }?.send(.cursors, payload, node)
    }
  }

  deinit { inbox.continuation.finish() }

  /// Call this once. A task handles the counts, because many of them would delay an event loop.
  package func start(sending send: @escaping Send) {
    sender.withLock { $0 = Sender(send: send) }
    Task { [weak self, events = inbox.stream] in
      var copies = PeerCounts()
      for await event in events {
        for (node, message) in self?.step(event, &copies) ?? [] {
          send(.subscriptions, message.encoded, node)
        }
      }
    }
  }

  /// Returns at once. A malformed message is ignored.
  package func handle(_ event: PortEvent) {
    if case .peers(let nodes) = event { cursors.setPeers(nodes) }
    if case .message(let message) = event, message.topic == .cursors {
      try? cursors.receive(message.payload, from: message.from)
    } else {
      inbox.continuation.yield(event)
    }
  }

  /// The number of the cluster's subscriptions that a message on the channel reaches.
  package func receivers(of channel: Bytes, keyspace: String, policy: AccessPolicy?) -> Int {
    guard channel != Sentinel.switchChannel else { return 0 }
    return subscriptions.withLock { $0.counter(for: channel, keyspace: keyspace, policy: policy) }()
  }

  func count(_ key: CountKey, by sign: Int) {
    subscriptions.withLock { $0.count(key, by: sign) }
    if own.withLock({ $0.count(key, by: sign) }) { inbox.continuation.yield(nil) }
  }

  /// Returns the messages to send. The counts change before their acknowledgement leaves.
  func step(_ event: PortEvent?, _ copies: inout PeerCounts)
    -> [(to: NodeID, message: CountMessage)]
  {
    var outputs = PeerCounts.Outputs()
    switch event {
    case nil: break
    case .peers(let nodes):
      copies.setPeers(nodes, into: &outputs)
      own.withLock { $0.setPeers(nodes) }
    case .tick:
      copies.tick(into: &outputs)
      own.withLock { $0.tick() }
    case .message(let message):
      switch try? CountMessage(decoding: message.payload) {
      case nil: break
      case .restart: own.withLock { $0.restart(message.from) }
      case .acknowledgement(let position):
        own.withLock { $0.acknowledge(position, from: message.from) }
      case .update(let position, let counts):
        copies.update(counts, at: position, from: message.from, into: &outputs)
      }
    }
    for start in stride(from: 0, to: outputs.differences.count, by: Self.countsPerStep) {
      let part = outputs.differences[start...].prefix(Self.countsPerStep)
      subscriptions.withLock { for (key, amount) in part { $0.count(key, by: amount) } }
    }
    return outputs.messages + own.withLock { $0.takeMessages() }
  }
}

package import KVCommand

/// A message between the leaders of two partitions. Delivery is unreliable, so senders repeat it.
package enum LeaderMessage: Sendable {
  case transaction(TwoPhaseMessage)
  case atomicRead(AtomicReadMessage)
}

internal import KVBase
internal import KVCommand
internal import KVWire

/// What answers from ap keyspaces mean. Such a call goes to the first replica of the partition that
/// can be reached, which coordinates it; one that refuses it unstarted is followed by the next.
extension ClientCore {
  mutating func quorumAnswered(
    _ slot: Int32, _ reply: Reply, by peer: Int, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    switch (calls[slot].work, reply) {
    case (.mutate, .stored(let receipt)):
      clock = max(clock, receipt.clock)
      finish(slot, .stored(receipt), now, &outputs)
    case (.get, .values(let found, let receipt)):
      clock = max(clock, receipt.clock)
      finish(slot, .values(found, receipt), now, &outputs)
    case (.gets(let keys, _), .values(let found, let receipt)) where keys.count == 1:
      clock = max(clock, receipt.clock)
      finish(slot, .valuesOfKeys([found], [receipt]), now, &outputs)
    case (.gets(let keys, _), .valuesOfKeys(let found, let receipt))
    where keys.count == found.count:
      clock = max(clock, receipt.clock)
      finish(slot, .valuesOfKeys(found, [receipt]), now, &outputs)
    case (.page(_, let partition), .keyPage(let keys, let more, let receipt)):
      clock = max(clock, receipt.clock)
      pageArrived(slot, partition, .keys(keys), more: more, by: peer, now, &outputs)
    case (.repair, .repair(let step)): finish(slot, .repair(step), now, &outputs)
    default:
      protocolViolation(slot, "its answer does not fit the request", by: peer, now, &outputs)
    }
  }
}

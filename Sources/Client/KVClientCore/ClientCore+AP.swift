internal import KVBase
internal import KVCommand
internal import KVWire

/// Handling responses from ap keyspaces. A call goes to the first reachable replica of the
/// partition, which acts as the coordinator. If that replica refuses the call for a temporary
/// reason without starting it, the client tries the next replica.
extension ClientCore {
  mutating func handleAPReply(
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
      pagesArrived(slot, [(partition, .keys(keys), more)], by: peer, now, &outputs)
    default: handleRoutedReply(slot, reply, by: peer, now, &outputs)
    }
  }
}

internal import KVBase
internal import KVLeaderless
internal import KVState
internal import KVWire

extension APReport {
  mutating func add(_ backlog: HintBacklog, now: HybridTime) {
    let node = backlog.replica.node
    let age = now.milliseconds - min(now, backlog.since).milliseconds
    guard let at = hints.firstIndex(where: { $0.node == node }) else {
      hints.append(
        Hints(
          node: node, keys: UInt64(backlog.keys), bytes: UInt64(backlog.bytes),
          ageMilliseconds: age))
      return
    }
    hints[at].keys += UInt64(backlog.keys)
    hints[at].bytes += UInt64(backlog.bytes)
    hints[at].ageMilliseconds = max(hints[at].ageMilliseconds, age)
  }
}

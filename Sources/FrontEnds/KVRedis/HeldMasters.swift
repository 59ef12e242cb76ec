internal import KVNodeContract
internal import KVWire

/// The master that a port names to each machine that has subscribed to `+switch-master`.
///
/// Such a client closes its busy connections when it learns of another master, from an event or
/// from a query on any connection. Its master therefore stays the same for as long as it serves.
/// There is at most one entry for each connection.
struct HeldMasters: Sendable {
  private struct Entry {
    var master: RedisAddress?
    var subscribers: Int = 0
  }

  private var entries: [String: Entry] = [:]

  /// `known` is the master that the new subscriber was last given, if any.
  mutating func addSubscriber(on host: String, known: RedisAddress?) {
    entries[host, default: Entry(master: known)].subscribers += 1
  }

  mutating func removeSubscriber(on host: String) {
    entries[host]?.subscribers -= 1
    if entries[host]?.subscribers == 0 { entries[host] = nil }
  }

  mutating func master(for host: String, among nodes: RedisNodes) -> RedisNodes.Node {
    let master: RedisNodes.Node = entries[host]?.master.flatMap(nodes.serving) ?? nodes.chosen
    entries[host]?.master = master.address
    return master
  }
}

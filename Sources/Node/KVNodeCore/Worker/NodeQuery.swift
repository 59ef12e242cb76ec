internal import KVWire

/// A request about the node as a whole. `WorkerCore.request` returns it, and the caller must reply.
enum NodeQuery: Sendable {
  case map, status, health, upgrade(UpgradeAction), compact(id: UInt64), access(AccessQuery)
  case usage(UsageQuery)
}

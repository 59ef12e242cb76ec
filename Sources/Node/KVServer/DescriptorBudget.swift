internal import Glibc
internal import KVNodeContract
internal import KVRocks

/// Divides the process's file descriptors between storage, peers and clients, so that clients
/// cannot take those that storage needs.
struct DescriptorBudget {
  /// For the standard streams, the event loop, small files, and the SST files that are being
  /// written or that stay open outside RocksDB's table cache.
  private static let others = 96
  private static let fewestClients = 16
  private static let fewestTables = 64
  private static let highestLimit: rlim_t = 1 << 20

  /// The number of SST files that RocksDB may keep open.
  let tables: Int
  let clients: Int

  /// Throws if `limit` leaves no room for clients. `reserved` descriptors are left unused.
  /// The front ends' own clients, `pooled`, may take at most half of the clients' descriptors.
  init(limit: Int, _ node: NodeConfiguration, reserved: Int = 0, pooled: Int = 0) throws(Server
    .StartError)
  {
    // Every retained log segment is open.
    let logBytes = max(node.recentLogBytes, NodeLimits.transferLogBytes)
    let segments = [logBytes, node.flushBytes].reduce(0) {
      $0 + $1 / ServerConfiguration.defaultSegmentBytes
    }
    // A node has one connection to each peer, and one from it.
    let fixed = Self.others + reserved + segments + 2 * ServerLimits.connectionsForNodes
    let spare = limit - fixed
    func tables(beside clients: Int) -> Int {
      min(RocksOptions().maximumOpenFiles, max(Self.fewestTables, clients))
    }
    self.tables = tables(beside: spare / 2)
    clients = spare - self.tables
    let fewest = max(Self.fewestClients, 2 * pooled)
    guard clients >= fewest else {
      throw Server.StartError(
        "the limit of open files is \(limit), but the node needs at least "
          + "\(fixed + tables(beside: fewest) + fewest): raise it with 'ulimit -n'"
          + (pooled > 0 ? ", or use fewer --workers" : ""))
    }
  }

  /// Divides the highest limit that the process may have.
  init(_ configuration: ServerConfiguration) throws(Server.StartError) {
    try self.init(
      limit: Self.raiseLimit(), configuration.node, reserved: configuration.reservedDescriptors,
      pooled: configuration.pooledClients)
  }

  /// Raises the soft limit of open files to the hard limit, and returns the resulting limit.
  static func raiseLimit() -> Int {
    let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
    var limit = rlimit()
    unsafe getrlimit(resource, &limit)
    var raised = limit
    raised.rlim_cur = max(limit.rlim_cur, min(limit.rlim_max, highestLimit))
    return Int(
      clamping: unsafe setrlimit(resource, &raised) == 0 ? raised.rlim_cur : limit.rlim_cur)
  }
}

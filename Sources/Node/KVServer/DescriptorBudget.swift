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
  /// Enough for 2 TiB in files of the usual size.
  private static let mostTables: Int = 65_536
  /// SST files get an eighth of the spare descriptors, or half of those beyond this number.
  private static let ampleClients: Int = 16_384
  private static let highestLimit: rlim_t = 1 << 20

  /// The number of SST files that RocksDB may keep open.
  let tables: Int
  let clients: Int
  /// See `NodeConfiguration.catchUpLogBytes`.
  let catchUpLogBytes: Int

  /// Throws if `limit` leaves no room for clients. `reserved` descriptors are left unused.
  /// The front ends' own clients, `pooled`, may take at most half of the clients' descriptors.
  /// `requested` overrides the number of SST files.
  init(
    limit: Int, _ node: NodeConfiguration, reserved: Int = 0, pooled: Int = 0,
    tables requested: Int? = nil
  ) throws(Server.StartError) {
    // Every retained log segment is open.
    let hasSpare = limit - reserved - 2 * pooled >= Self.ampleClients
    catchUpLogBytes = min(node.catchUpLogBytes, hasSpare ? .max : NodeLimits.transferLogBytes)
    let logBytes = max(node.recentLogBytes, catchUpLogBytes)
    let segments = [logBytes, node.flushBytes].reduce(0) {
      $0 + $1 / ServerConfiguration.defaultSegmentBytes
    }
    // A node has one connection to each peer, and one from it.
    let fixed = Self.others + reserved + segments + 2 * ServerLimits.connectionsForNodes
    let spare = limit - fixed
    func tables(beside clients: Int) -> Int {
      requested ?? min(RocksOptions().maximumOpenFiles, max(Self.fewestTables, clients))
    }
    let fewest = max(Self.fewestClients, 2 * pooled)
    let share: Int = max(spare / 8, (spare - Self.ampleClients) / 2)
    let derived: Int = max(tables(beside: spare / 2), min(share, Self.mostTables, spare - fewest))
    self.tables = requested ?? derived
    clients = spare - self.tables
    guard clients >= fewest else {
      let workers: String = pooled > 0 ? ", or use fewer --workers" : ""
      let files: String = requested == nil ? "" : ", or lower max_open_files in --rocksdb-options"
      throw Server.StartError(
        "the limit of open files is \(limit), but the node needs at least "
          + "\(fixed + tables(beside: fewest) + fewest): raise it with 'ulimit -n'"
          + workers + files)
    }
  }

  /// Divides the highest limit that the process may have.
  init(_ configuration: ServerConfiguration) throws(Server.StartError) {
    try self.init(
      limit: Self.raiseLimit(), configuration.node, reserved: configuration.reservedDescriptors,
      pooled: configuration.pooledClients, tables: configuration.rocksOverrides[.openFiles])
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

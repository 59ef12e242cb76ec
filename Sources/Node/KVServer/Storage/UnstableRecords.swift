internal import Glibc
package import KVBase
internal import KVCommand
internal import KVFiles
package import KVLeaderless
internal import KVNodeContract
internal import KVNodeCore
internal import KVRocks
internal import KVState

/// Reads, from a stopped node's data directory, the ap writes that other replicas may not have.
/// These are the writes after the stable time, up to which all replicas are known to agree. Older
/// values are skipped, because the other replicas had them and may have deleted them since.
/// Tombstones are reported regardless of their age, and so are the writes that the node holds.
package struct UnstableRecords {
  private let stores: OpenedStores
  private let keyspace: KeyspaceID
  private var partitions: ArraySlice<PartitionID>
  private var from = Bytes()
  /// The merged held writes of each key that has not been returned yet.
  private var held: [Bytes: APRecord]

  /// Opens the directory and locks it until the process exits. `keyspace` is a keyspace name or ID.
  package init(directory: String, node: NodeID, keyspace name: String) throws(StorageError) {
    guard DataDirectory.hasJoined(directory) else {
      throw .foreign("\(directory) is not the data directory of a cluster member")
    }
    var configuration = ServerConfiguration(
      node: NodeConfiguration(node: node, members: [], directoryID: 0), dataDirectory: directory,
      listen: "")
    stores = try OpenedStores(&configuration) { _ in }
    partitions = stores.recovery.partitions.map(\.partition)[...]
    // After a crash, the stored cluster map may be too old to list the keyspace. The keyspace may
    // therefore be given by ID as well as by name.
    let named = stores.recovery.groups.first { $0.group == .meta }?.status.meta?.keyspace(
      named: name)
    guard named?.mode != .cp else {
      throw .foreign(
        "'\(name)' is a cp keyspace and needs no export: a majority of its replicas has every "
          + "acknowledged write")
    }
    guard let id = named?.id ?? UInt32(name).map({ KeyspaceID($0) }) else {
      throw .foreign(
        "the cluster map in \(directory) has no keyspace '\(name)': specify the keyspace by the id "
          + "that 'kvctl keyspace ls' shows")
    }
    keyspace = id
    let writes = stores.recovery.held.writes.map(\.record).filter { $0.name.keyspace == id }
    held = Dictionary(writes.map { ($0.name.key, $0.record) }, uniquingKeysWith: Self.merge)
  }

  /// Runs `body` as the owner of the directory, if the caller is root. Open stores create private
  /// files, which the node could not read if root owned them, so they must not outlive `body`.
  package static func asOwner<Value>(of directory: String, _ body: () throws -> Value) rethrows
    -> Value
  {
    let caller: uid_t = geteuid()
    actAsOwner(of: directory)
    defer { seteuid(caller) }
    return try body()
  }

  private static func actAsOwner(of directory: String) {
    let identity = directory + "/identity"
    var status = stat()
    guard geteuid() == 0, unsafe stat(identity, &status) == 0, seteuid(status.st_uid) == 0 else {
      return
    }
    // The directory may be a copy in a place that only root can reach.
    if unsafe faccessat(AT_FDCWD, directory, W_OK | X_OK, AT_EACCESS) != 0 { seteuid(0) }
  }

  /// Ignores the stable times, which would remove a late held write.
  private static func merge(_ first: APRecord, _ second: APRecord) -> APRecord {
    first.merged(with: second, stableTime: .zero, otherStableTime: .zero)
  }

  /// Returns the next page, which may be empty, or `nil` at the end. A key without values was
  /// deleted.
  package mutating func next() throws(StorageError) -> [(key: Bytes, values: [VersionedValue])]? {
    guard let partition = partitions.first else {
      let rest = exchange(&held, with: [:]).sorted { $0.key < $1.key }
      return rest.isEmpty ? nil : rest.map { ($0.key, $0.value.live.filter { $0.value != nil }) }
    }
    let range = RecordRange(keyspace, from: from, to: nil, limit: Limits.pageRecords)
    let found = try stores.apStates.value.read(partition, .page(range), tier: .all)
    guard let found, case .page(let records, _) = found.result, let last = records.last else {
      finishPartition()
      return []
    }
    if let next = KeyOrder.successor(of: last.name.key) { from = next } else { finishPartition() }
    guard last.record.policy != .counter else {
      throw .foreign(
        "cannot export a counter keyspace from a data directory: importing it would count the "
          + "replicated increments twice; read the counters from the running cluster instead")
    }
    return records.compactMap { keyed in
      let own = held.removeValue(forKey: keyed.name.key)
      let record = own.map { Self.merge($0, keyed.record) } ?? keyed.record
      let values = record.live.filter { $0.value != nil }
      let unstable = values.filter {
        $0.version.time > found.stable || own?.live.contains($0) == true
      }
      if record.policy == .set, let (set, member) = SetRow.parts(of: keyed.name.key) {
        // A set's key without values would stand for the deletion of the whole set.
        let added: [VersionedValue] = APRecord(.set, live: unstable).visibleValues(at: .zero)
        return added.first.map { (set, [VersionedValue($0.version, member, expiry: $0.expiry)]) }
      }
      return values.isEmpty || !unstable.isEmpty ? (keyed.name.key, unstable) : nil
    }
  }

  private mutating func finishPartition() {
    partitions.removeFirst()
    from = Bytes()
  }
}

package import KVBase
package import KVCommand
internal import KVLeaderless
internal import KVPlacement
internal import KVSaga
package import KVState

/// Rewrites the rows of a backup for other keyspace IDs, partitions and elapsed times. It omits the
/// `UnfinishedWork` that cannot continue there. See
/// Sources/Client/KVBackupClient/Restores/README.md.
package struct BackupConverter: Sendable {
  package typealias Placed = (partition: PartitionID, row: BackupPage.Row)

  private struct Place: Hashable, Comparable {
    let partition: Int
    let keyspace: KeyspaceID

    static func < (a: Self, b: Self) -> Bool {
      (a.partition, a.keyspace) < (b.partition, b.keyspace)
    }
  }

  private struct Collection: Hashable {
    let keyspace: KeyspaceID
    let id: UInt64
  }

  private let manifest: BackupManifest
  /// The new descriptors, by their IDs in the backup. Other keyspaces are omitted.
  private let keyspaces: [KeyspaceID: KeyspaceDescriptor]
  /// The elapsed time of each new partition, from which the remaining times to live count.
  private let elapsed: [UInt64]
  /// The version that all records get if one keyspace is restored. `nil` in a full restore.
  private let version: LogIndex?
  /// Whether only the keyspace IDs change, so that sagas and ap versions stay valid. The partitions
  /// and their elapsed times must be the backup's.
  package let keepsSagas: Bool
  private var source = 0
  private var converted: [Placed] = []
  /// The new partition of each collection of `source`, if its keyspace is partitioned again.
  private var collections: [Collection: Int] = [:]
  private var nextCollections: [Place: UInt64] = [:]
  private var sagaCutoffs: [UInt64?]
  /// The lengths of the queues of parked sagas in each partition.
  private var sagaQueues: [[SagaQueue: UInt64]]

  package init(
    _ manifest: BackupManifest, keyspaces: [KeyspaceID: KeyspaceDescriptor], elapsed: [UInt64],
    version: LogIndex? = nil, keepsSagas: Bool = false
  ) {
    self.keepsSagas = keepsSagas
    self.manifest = manifest
    self.keyspaces = keyspaces
    self.elapsed = elapsed
    self.version = version
    sagaCutoffs = elapsed.map { _ in nil }
    sagaQueues = elapsed.map { _ in [:] }
  }

  /// Whether a data file can have rows that `convert` keeps.
  package func needs(_ partition: PartitionID, _ plane: Plane) -> Bool {
    version == nil
      || manifest.map.keyspaces.contains {
        keyspaces[$0.id] != nil && ($0.mode == .ap) == (plane == .ap)
          && ($0.pinnedPartition == nil || $0.pinnedPartition == partition)
      }
  }

  /// Converts a verified page. The pages of a file must arrive in their order, because the head of
  /// a Redis collection decides where its pages go.
  package mutating func convert(_ page: BackupPage, of partition: PartitionID, _ plane: Plane)
    throws(WireError) -> [Placed]
  {
    if source != partition.rawValue {
      source = Int(partition.rawValue)
      collections = [:]
    }
    defer { converted = [] }
    for var row in page.rows where row.keyspace != .deadlines {
      if [.sagas, .sagaState, .sagaArchive, .parkedSagas].contains(row.keyspace) {
        if version == nil { try convertSaga(row.keyspace, row.key, RecordFormat.decode(row.value)) }
      } else if let keyspace = keyspaces[row.owner] {
        guard plane == .ap else {
          try convert(row, in: keyspace)
          continue
        }
        guard try APRecord(decoding: row.value).hasValue || keepsSagas else { continue }
        row.keyspace = keyspace.id
        let routed: Bytes = keyspace.apSettings.conflict.routingKey(of: row.key)
        converted.append((PartitionID(UInt16(home(of: routed))), row))
      }
    }
    return converted
  }

  /// The rows that sum up the cp pages. A group must have all other rows before it gets these.
  package mutating func finish() -> [Placed] {
    defer { converted = [] }
    for (place, next) in nextCollections.sorted(by: { $0.key < $1.key }) {
      let summary = BackupPage.Row(uncounted: place.keyspace, nextCollection: next)
      converted.append((PartitionID(UInt16(place.partition)), summary))
    }
    for case (let partition, let cutoff?) in sagaCutoffs.enumerated() {
      let name = Bytes([SagaRowName.Kind.cutoff.rawValue])
      add(.sagaState, name, Self.record(of: cutoff), to: partition)
    }
    for (partition, lengths) in sagaQueues.enumerated() {
      for (queue, length) in lengths.sorted(by: { $0.key < $1.key }) {
        add(.sagaState, SagaRowName.of(queue), Self.record(of: length), to: partition)
      }
    }
    return converted
  }

  // MARK: Partitions and times

  private func home(of key: Bytes) -> Int {
    Int(Ring.partition(of: key, partitions: elapsed.count).rawValue)
  }

  /// The new partitions that take keys from `source`. A partition is a range of hashes.
  private var successors: Range<Int> {
    let old = manifest.partitions.count
    let new = elapsed.count
    return source * new / old..<source * new / old + max(1, new / old)
  }

  /// The number of the backup's partitions that merge into one.
  private var fanIn: UInt64 { UInt64(max(1, manifest.partitions.count / elapsed.count)) }

  /// Moves an elapsed time of `source` to the scale of a new partition.
  private func rebased(_ time: UInt64, for partition: Int) -> UInt64 {
    let old = manifest.partitions[source].cp.elapsedMilliseconds
    let new = elapsed[partition]
    return time >= old ? new + min(time - old, .max - new) : new - min(new, old - time)
  }

  private mutating func add(_ keyspace: KeyspaceID, _ key: Bytes, _ record: Record, to at: Int) {
    var record = record
    if record.deadline != 0, !record.deadline.isAbsolute {
      record.deadline = ExpiryDeadline(max(1, rebased(record.deadline.rawValue, for: at)))
    }
    converted.append((PartitionID(UInt16(at)), BackupPage.Row(keyspace, key, record)))
  }

  private static func record(of number: UInt64) -> Record {
    var writer = ByteWriter(capacity: 8)
    writer.append(number)
    return Record(version: .zero, value: writer.take())
  }

  // MARK: Rows of a keyspace

  private mutating func convert(_ row: BackupPage.Row, in keyspace: KeyspaceDescriptor)
    throws(WireError)
  {
    var record = try RecordFormat.decode(row.value)
    let pinned = keyspace.pinnedPartition.map { Int($0.rawValue) }
    let targets = pinned.map { $0..<$0 + 1 } ?? successors
    let isRepartitioned = pinned == nil && elapsed.count != manifest.partitions.count
    guard row.keyspace.isInternal else {
      let target = pinned ?? home(of: row.key)
      if isRepartitioned, record.lease != 0 { return }
      // The version of a leased record is the fencing token of its holder.
      if let version, record.lease == 0 { record.version = version }
      if isRepartitioned, var head = record.head, head.id != 0 {
        collections[Collection(keyspace: keyspace.id, id: head.id)] = target
        head.id = renumbered(head.id)
        record.value = head.encoded
      }
      return add(keyspace.id, row.key, record, to: target)
    }
    var name = row.key[4..<row.key.count]
    var receivers = targets
    if let head = row.head(in: record) {
      return converted.append(
        (PartitionID(UInt16(targets.lowerBound)), head.moved(to: keyspace.id).row))
    } else if let summary = row.summary {
      // The counters depend on the deadlines, so the database counts its keys again.
      let next = min(summary.nextCollection, 1 << 50) * (isRepartitioned ? fanIn : 1)
      for place in targets.map({ Place(partition: $0, keyspace: keyspace.id) }) {
        nextCollections[place] = max(next, nextCollections[place] ?? 0)
      }
      return
    } else if row.keyspace == .idempotencyKeys {
      // A row does not name the keys of its request, so every successor gets a copy. The row
      // without a name is a counter, which only limits the keys of an older cluster version.
      guard !name.isEmpty else { return }
    } else if isRepartitioned {
      guard row.keyspace == .redis, let page = movedPage(name, in: keyspace.id) else { return }
      (name, receivers) = page
    }
    let key = Bytes(keyspace.id.rowPrefix.array + name.array)
    for at in receivers { add(row.keyspace, key, record, to: at) }
  }

  /// Each partition numbers its collections by itself, so merging partitions must keep them apart.
  private func renumbered(_ collection: UInt64) -> UInt64 {
    collection &* fanIn &+ UInt64(source) % fanIn
  }

  /// Returns the new name and partitions of a `RedisRow`, unless it belongs to no key or script.
  private func movedPage(_ name: Bytes, in keyspace: KeyspaceID) -> (Bytes, Range<Int>)? {
    guard RedisRow.kind(of: name) == .page else { return nil }
    let id = RedisRow.collection(in: name)
    if id == RedisRow.scripts { return UInt64(source) % fanIn == 0 ? (name, successors) : nil }
    guard let target = collections[Collection(keyspace: keyspace, id: id)] else { return nil }
    return (RedisRow.page(name.load(UInt64.self, at: 9), of: renumbered(id)), target..<target + 1)
  }

  // MARK: Sagas

  /// Keeps the rows that prevent the ID of a saga from running again, or all with `keepsSagas`.
  private mutating func convertSaga(_ keyspace: KeyspaceID, _ key: Bytes, _ record: Record)
    throws(WireError)
  {
    var record = record
    var value = ByteReader(record.value)
    // No converted keyspace gets the first ID, so it stands for the dropped ones.
    let successor: (KeyspaceID) -> KeyspaceID = { [keyspaces] in keyspaces[$0]?.id ?? .default }
    if keyspace == .sagaArchive {
      var receipt = try SagaReceipt(of: key, decoding: record.value)
      receipt.move(to: successor)
      record.value = receipt.encoded
      return add(.sagaArchive, key, record, to: home(of: key))
    }
    guard keyspace == .sagaState else {
      var saga = try SagaRecord(decoding: record.value)
      guard saga.outcome != nil || keepsSagas else {
        return raiseCutoff(of: home(of: key), to: saga.id.createdMilliseconds)
      }
      saga.moveSteps { step in
        let old = KeyName(step.keyspace, step.key)
        step.keyspace = successor(step.keyspace)
        // A context is valid only for one key of one keyspace.
        let context = step.context.flatMap { try? VersionContext(decoding: $0, for: old) }
        if let context { step.context = context.encoded(for: KeyName(step.keyspace, step.key)) }
      }
      record.value = saga.encoded
      if keyspace == .parkedSagas, let queue: SagaQueue = saga.queue {
        sagaQueues[source][queue, default: 0] += 1
        let row = Record(version: record.version, value: Bytes())
        add(.sagaQueues, QueuePlace(saga).key(in: queue), row, to: source)
      }
      return add(keyspace, key, record, to: home(of: key))
    }
    switch SagaRowName.Kind(rawValue: key[0]) {
    case .endTime:
      let target = home(of: key[1..<key.count])
      record.value = Self.record(of: rebased(try value.read(), for: target)).value
      add(.sagaState, key, record, to: target)
    case .cutoff:
      let cutoff = try value.read(UInt64.self)
      for at in successors { raiseCutoff(of: at, to: cutoff) }
    case .key where keepsSagas:
      var name = ByteReader(key[1..<key.count])
      guard let keyspace = keyspaces[KeyspaceID(try name.read(UInt32.self))] else { return }
      add(.sagaState, SagaRowName.of(keyspace.id, name.readRest()), record, to: source)
    case .step where keepsSagas, .watermark where keepsSagas, .starter where keepsSagas:
      add(.sagaState, key, record, to: source)
    case .key, .step, .watermark, .starter, .queue, nil: break
    }
  }

  private mutating func raiseCutoff(of partition: Int, to milliseconds: UInt64) {
    sagaCutoffs[partition] = max(sagaCutoffs[partition] ?? 0, milliseconds)
  }
}

extension BackupPage {
  /// The converted ap rows with versions from just above `time`, and the latest of those versions.
  /// They supersede the versions that an earlier call with a lower `time` has assigned.
  package func withVersions(after time: HybridTime) throws(WireError) -> (Self, HybridTime) {
    // No replica has this ID, so no coordinator assigns or claims these versions.
    let replica = ReplicaID(rawValue: 0)
    var page = Self()
    var latest = time
    for var row in rows {
      var record = try APRecord(decoding: row.value)
      var last = time
      if record.policy == .counter {
        record = APRecord(MergeableCounter(record.counter.value, after: time.next))
        last = record.latest
      } else {
        for at in record.live.indices {
          last = last.next
          record.live[at].version = Version(time: last, replica: replica)
        }
        if record.policy != .lastWriteWins, last > .zero {
          record.seen = SeenVersions(replica, after: .zero, through: last)
        }
      }
      var writer = ByteWriter(capacity: row.value.count + 32)
      record.encode(into: &writer)
      row.value = writer.take()
      latest = max(latest, last)
      page.append(row)
    }
    return (page, latest)
  }
}

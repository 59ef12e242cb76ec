internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVLoop
internal import KVWire

/// The copies that a connection's acknowledged writes are known to have, for WAIT and WAITAOF.
struct AcknowledgedWrites: Sendable {
  /// The latest write in a cp partition. A replica that has it also has the earlier ones.
  struct Latest: Sendable {
    let keyspace: KeyspaceID
    let index: LogIndex
    var copies: Int
  }

  var partitions: [PartitionID: Latest] = [:]
  /// The fewest replicas that have acknowledged a write in an ap keyspace.
  private var apCopies: Int?
  private var areAllSynced: Bool = true

  var isEmpty: Bool { partitions.isEmpty && apCopies == nil }

  /// Ignores the outcomes that acknowledge no write.
  mutating func record(_ outcome: Outcome, in keyspace: KeyspaceID) {
    switch outcome {
    case .applied(_, let receipt):
      // A flush has several writes in flight, which can end in any order.
      guard let partition: PartitionID = receipt.group.partition,
        receipt.index > partitions[partition]?.index ?? .zero
      else { return }
      partitions[partition] = Latest(
        keyspace: keyspace, index: receipt.index, copies: Int(receipt.replicas))
    case .stored(let receipt):
      apCopies = min(apCopies ?? .max, receipt.responders.count)
      areAllSynced = areAllSynced && receipt.isSynced
    default: break
    }
  }

  /// The most copies that a wait can confirm. Those of ap writes are known only from receipts.
  func attainableCopies(onDisk: Bool) -> Int { onDisk && !areAllSynced ? 0 : apCopies ?? .max }

  /// The number of copies that every write has, including the leader's.
  func copies(onDisk: Bool) -> Int {
    let fewest: Int = partitions.values.reduce(attainableCopies(onDisk: onDisk)) {
      min($0, $1.copies)
    }
    return isEmpty ? 1 : fewest
  }
}

extension Database {
  func recordWrite(_ outcome: Outcome) {
    requests.caller.order.writes.withLock { $0.record(outcome, in: layout.keyspace.id) }
  }
}

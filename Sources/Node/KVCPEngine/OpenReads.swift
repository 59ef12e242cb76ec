internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVState
internal import KVWire

/// The table of state store reads in progress. Each read is identified by a number that combines
/// its array index with the count of earlier uses of that index. A duplicate completion therefore
/// cannot complete a later read that has reused the index.
struct OpenReads: Sendable {
  struct Read: Sendable {
    var replica: ReplicaHandle
    var origin: ReadOrigin
    var receipt: Receipt
    /// Bytes charged to the read budget until the read completes.
    var bytes: Int
    var keyspace: KeyspaceID
    var deadline = Instant.distantFuture
    /// The request, if it may have to run again because of an overdue record or a lock.
    var repeatable: Boxed<PendingRead>?

    func reply(
      to caller: Caller, _ found: AppliedRead, on replica: borrowing RaftReplica,
      _ budget: inout ReadBudget, _ outputs: inout NodeOutputs
    ) {
      budget.release(bytes, of: origin)
      // Report the index that was actually read, which may have advanced since the read was issued.
      // A session that has seen those entries must not later read older state on another replica.
      var receipt = receipt
      receipt.index = found.index
      // The read may have seen later entries, whose mark can differ.
      if found.index > replica.appliedIndex { receipt.lineage = 0 }
      if receipt.lineage != replica.applying.lineage { receipt.lineage = 0 }
      guard let cut = found.cut else { return outputs.reply(caller, .read(found.result, receipt)) }
      outputs.reply(caller, Self.reply(found.result, in: cut.value, receipt))
    }

    @inline(never) private static func reply(
      _ result: ReadResult, in cut: CutStatus, _ receipt: Receipt
    ) -> Reply {
      switch result {
      case .page(let records, let more): .pages([GroupPage(records, more: more, receipt, cut: cut)])
      case .records(let records):
        .pages([GroupPage(records.map(ScannedRecord.init(found:)), more: false, receipt, cut: cut)])
      default: .read(result, receipt)
      }
    }

    func fail(_ failure: Failure, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs) {
      shared.failRead(of: origin, charged: bytes, with: failure, &outputs)
    }
  }

  private struct Slot: Sendable {
    var uses: UInt32 = 0
    var read: Read?
  }

  private var slots: [Slot] = []
  private var free: [UInt32] = []

  var all: [Read] { slots.compactMap(\.read) }
  var isEmpty: Bool { free.count == slots.count }
  var isFull: Bool { slots.count - free.count >= NodeLimits.openReads }

  mutating func begin(_ read: Read) -> UInt64 {
    if free.isEmpty {
      free.append(UInt32(slots.count))
      slots.append(Slot())
    }
    let at = free.removeLast()
    slots[Int(at)].read = read
    return UInt64(slots[Int(at)].uses) << 32 | UInt64(at)
  }

  /// Returns the caller of an open read, if it reads the given keyspace.
  func caller(of number: UInt64, reading keyspace: KeyspaceID) -> Caller? {
    guard let at = position(of: number), slots[at].read?.keyspace == keyspace else { return nil }
    return slots[at].read?.origin.caller
  }

  private func position(of number: UInt64) -> Int? {
    let at = Int(number & 0xFFFF_FFFF)
    return at < slots.count && slots[at].uses == UInt32(number >> 32) ? at : nil
  }

  mutating func finish(_ number: UInt64) -> Read? {
    guard let at = position(of: number), let read = slots[at].read.take() else { return nil }
    slots[at].uses &+= 1
    free.append(UInt32(at))
    return read
  }
}

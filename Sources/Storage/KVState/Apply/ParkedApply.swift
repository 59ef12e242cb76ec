package import KVBase
internal import KVCommand

/// Entries whose application is deferred until the records that they need have been read from disk.
///
/// A conditional write, an add or a delete depends on the current record, which may exist only in a
/// file. The apply thread must not wait for file I/O. `applyInMemory` therefore applies each
/// group's entries up to the first one whose record is not in memory, and returns the remaining
/// entries as a `ParkedApply`. Its `keys` name the records that the earliest remaining entries
/// need. Any thread can read those records with `lookUp`. The remaining entries are then passed to
/// `applyInMemory` again, along with the records that were read.
///
/// The records cannot become stale in the meantime, because only the group's own entries change
/// them, and those entries are parked. Within a batch, the writes of earlier entries take
/// precedence over the records that were read. The group's state is therefore the result of
/// applying its entries in order, wherever the records came from. Other groups keep applying while
/// one group is parked.
///
/// Entries are also parked when the batch is full (`ApplyBatch`), even if they need no record. They
/// continue in the same way, so the apply thread does other work between the batches.
package struct ParkedApply: Sendable {
  /// The entries that have not been applied yet.
  package var request: ApplyRequest
  /// The store keys of the records that the next entries need; at most `StateLimits.applyLookups`.
  /// It can be empty after a full batch or a digest entry (`ApplyResult.endsAtDigestEntry`).
  package let keys: [Bytes]
}

/// The outcome of `applyInMemory`. `results` covers the entries that were applied, and `parked`
/// holds the entries that must wait for a disk read. A request can appear in both.
package struct ApplyOutcome: Sendable {
  package var results: [ApplyResult] = []
  package var parked: [ParkedApply] = []
}

/// Records that were read from disk for entries that are waiting to be applied, indexed by store
/// key.
package struct LookedUpRecords: Sendable {
  /// The stored bytes, or `nil` if the record is absent. Used only for lookups, never iterated.
  private var records: [Bytes: Bytes?] = [:]

  package init() {}

  mutating func set(_ key: Bytes, to stored: Bytes?) { records[key] = .some(stored) }

  func stored(_ key: Bytes) -> Bytes?? { records.isEmpty ? .none : records[key] }

  /// Reads a record from the store, unless it was read in advance.
  func get(
    _ key: Bytes, orFrom store: some StateStore, tier: ReadTier
  ) throws(StorageError) -> StateLookup {
    guard let found = stored(key) else { return try store.get(key, tier: tier) }
    return found.map(StateLookup.value) ?? .absent
  }

  package mutating func merge(_ other: LookedUpRecords) {
    records.merge(other.records) { _, new in new }
  }
}

extension StateMachines {
  /// Reads from disk the records that waiting entries depend on. Stops at the memory limit, but
  /// reads at least one record; the remaining keys are requested again later. May be called on any
  /// thread.
  package func lookUp(_ keys: ArraySlice<Bytes>) throws(StorageError) -> LookedUpRecords {
    var found = LookedUpRecords()
    var bytes = 0
    for key in keys {
      switch try store.get(key, tier: .all) {
      case .value(let stored):
        found.set(key, to: stored)
        bytes += stored.count
      case .absent: found.set(key, to: nil)
      case .incomplete:
        throw .io(
          "state store read failed: the store returned 'not cached' instead of reading the disk")
      }
      if bytes >= StateLimits.applyLookupBytes { break }
    }
    return found
  }

  /// Whether `generation` is the live copy of the group's state, so that entries can be applied to
  /// it. Call on the apply thread.
  package func isOpen(_ group: GroupID, _ generation: Generation) -> Bool {
    groups[group]?.generation == generation
  }
}

package import KVBase
internal import KVCommand
internal import KVLeaderless

/// Entries whose application is deferred until the records that they need have been read from disk.
///
/// A conditional write, an add or a delete depends on the current record, which may exist only in a
/// file. The apply thread must not wait for file I/O. `applyInMemory` therefore applies each
/// group's entries up to the first one whose record is not in memory, and returns the remaining
/// entries as a `ParkedApply`. Its `lookups` name the records that the earliest remaining entries
/// need. Any thread can read those records with `lookUp`. The remaining entries are then passed to
/// `applyInMemory` again, along with the records that were read.
///
/// The records cannot become stale in the meantime, because only the group's own entries change
/// them, and those entries are parked. Within a batch, the writes of earlier entries take
/// precedence over the records that were read. The group's state is therefore the result of
/// applying its entries in order, wherever the records came from. Other groups keep applying while
/// one group is parked.
///
/// A transaction or an expiry that scans a range, or that still lacks a record after one such
/// round, is itself run by `lookUp` (`EntryEvaluation`). The applier then only commits its effects.
///
/// Entries are also parked when the batch is full (`ApplyBatch`), even if they need no record. They
/// continue in the same way, so the apply thread does other work between the batches.
package struct ParkedApply: Sendable {
  /// The entries that have not been applied yet.
  package var request: ApplyRequest
  /// The reads that the next entries need. The list can be empty after a full batch, a digest
  /// entry (`ApplyResult.endsAtDigestEntry`) or a verdict.
  package private(set) var lookups: [ApplyLookup] = []

  /// Defers the entries of a request after the first `applied`. Unless the next entry has an
  /// evaluation, the lookups are the records that the entries name, up to about
  /// `StateLimits.applyLookups`.
  init(
    _ whole: ApplyRequest, after applied: Int, _ state: GroupState,
    _ next: Preparation
  ) throws(StorageError) {
    let key = state.key
    request = whole
    request.entries.removeFirst(applied)
    request.records = LookedUpRecords()
    request.wasParked = true
    for entry in request.entries where lookups.count < StateLimits.applyLookups {
      var decoded = try DecodedEntry.of(entry, in: key.group)
      decoded?.check(against: state.histories, state.databases)
      if case .parked(.evaluation(let evaluation)) = next {
        let row = decoded?.recordNeeded.map { key.record($0.keyspace, $0.key) }
        lookups = [ApplyLookup(row: row, evaluation: evaluation)]
        return
      }
      for name in decoded?.recordsNamed(in: state) ?? [] {
        lookups.append(ApplyLookup(row: key.record(name.keyspace, name.key)))
      }
    }
  }
}

/// One read for a `ParkedApply`.
package struct ApplyLookup: Sendable {
  /// The store key of a record.
  var row: Bytes?
  /// The evaluation of the first parked entry.
  var evaluation: EntryEvaluation?
}

/// The outcome of `applyInMemory`. `reports` covers the entries that were applied, and `parked`
/// holds the entries that must wait for a disk read. A request can appear in both.
package struct ApplyOutcome: Sendable {
  package var reports: [ApplyReport] = []
  package var parked: [ParkedApply] = []
  /// Whether any result has `ApplyResult.awaitsView`.
  package private(set) var awaitsView: Bool = false
  /// Whether any result has `ApplyResult.droppedKeyspaces`.
  private(set) var dropsKeyspaces: Bool = false

  /// Copies of the reports that are not steps. The flags above spare most batches these copies.
  package var results: [ApplyResult] {
    reports.compactMap { if case .entries(let result) = $0 { result } else { nil } }
  }

  @inline(__always) mutating func append(_ result: ApplyResult) {
    if result.awaitsView { awaitsView = true }
    if case .some = result.droppedKeyspaces { dropsKeyspaces = true }
    reports.append(.entries(result))
  }
}

/// Records that were read from disk for entries that are waiting to be applied, indexed by store
/// key.
package struct LookedUpRecords: Sendable {
  /// The stored bytes, or `nil` if the record is absent. Used only for lookups, never iterated.
  private var records: [Bytes: Bytes?] = [:]
  /// The effects of the first waiting entry's evaluation.
  var effects: EntryEffects?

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
    effects = effects ?? other.effects
  }
}

extension StateMachines {
  /// Performs the reads of a `ParkedApply`, or a part of them. May be called on any thread.
  package func lookUp(_ lookups: ArraySlice<ApplyLookup>) throws(StorageError) -> LookedUpRecords {
    var found = try lookUp(lookups.compactMap(\.row)[...])
    found.effects = try lookups.first?.evaluation?.run(in: store)
    return found
  }

  /// Reads from disk the records that waiting entries depend on. Stops at the memory limit, but
  /// reads at least one record; the remaining keys are requested again later. May be called on any
  /// thread.
  package func lookUp(_ keys: ArraySlice<Bytes>) throws(StorageError) -> LookedUpRecords {
    var found = LookedUpRecords()
    var bytes = 0
    let scanned: [Bytes?] = try DenseRows.scan(keys, bytes: StateLimits.applyLookupBytes) {
      () throws(StorageError) in try store.makeView(forScansOf: keys.count)
    }
    for (at, key) in keys.enumerated() {
      let known: StateLookup? = at < scanned.count ? scanned[at].map { .value($0) } ?? .absent : nil
      let lookup: StateLookup = if let known { known } else { try store.get(key, tier: .all) }
      switch lookup {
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

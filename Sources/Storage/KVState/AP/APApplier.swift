internal import KVBase
internal import KVLeaderless

/// Turns the entries of one `APStates.apply` call into in-memory changes and one store batch.
///
/// **Blind writes.** When complete, `RecentKeys` has all versions above the stable time. For a
/// `lastWriteWins` put above that time, a table lookup thus normally shows whether the put replaces
/// the stored record, without a read. All other records are merged with the stored record.
struct APApplier {
  /// Where records may be read from. With `.memory`, an entry that needs a disk read is deferred.
  var tier = ReadTier.all
  /// Limit on the `weight` of one replica's `RecentKeys`.
  var maxRecentKeys = 0
  private var batch = ApplyBatch<APRecord>()
  private var writes = APBatchWrites()
  private var scratch = RowScratch()
  private var digests = APDigests()
  /// The records that this batch has merged.
  private var records: Int = 0

  private var isFull: Bool { batch.isFull || records >= StateLimits.apBatchRecords }

  init(_ limits: ReplicaLimits) { batch.byteLimit = limits.batchBytes }

  mutating func write(to store: some StateStore) throws(StorageError) { try batch.write(to: store) }

  /// Resets the batch and releases the buffers that it references.
  mutating func end() {
    batch.removeAll()
    writes.removeAll()
    records = 0
  }

  mutating func writeRows(of state: inout APState) {
    state.writeRows(into: &batch, scratch: &scratch)
  }

  // MARK: Entries

  /// Applies one entry. Returns false if it must be retried in a later batch, because it needs a
  /// record outside `tier` or this batch is full.
  mutating func apply(
    _ entry: APEntry, to state: inout APState, _ store: some StateStore
  ) throws(StorageError) -> Bool {
    guard !isFull else { return false }
    if StateFault.deletionForgottenByAge.isPlanted { forgetByAge(&state) }
    switch entry {
    case .update(let record, let stableTime, let hints):
      guard !state.isDropped(record.name.keyspace) else { return true }
      let incoming = Incoming(record, stableTime: stableTime, isFromCoordinator: true, &digests)
      guard try merge(incoming, into: &state, store) else { return false }
      for replica in hints {
        let bytes = record.record.hintedBytes(record.name)
        addHint(replica, record.name, hash: incoming.hash, bytes: bytes, &state)
      }
      forgetTooManyRecentKeys(&state)
    case .merge(let records, let stableTime):
      // A new replica commits its source's stable time only at the end of the copy.
      state.progress.skipJournal(through: stableTime)
      for record in records.dropFirst(state.mergedRecords) {
        if !state.isDropped(record.name.keyspace) {
          let incoming = Incoming(
            record, stableTime: stableTime, isFromCoordinator: false, &digests)
          guard !isFull, try merge(incoming, into: &state, store) else { return false }
        }
        state.mergedRecords += 1
      }
      state.mergedRecords = 0
      forgetTooManyRecentKeys(&state)
    case .fence(let through):
      state.progress.fence = max(state.progress.fence, through)
      state.loadRecentKeys()
    case .commit(let through): commit(through, &state)
    case .purge(let points): state.progress.add(points)
    case .ceiling(let through): state.progress.ceiling = max(state.progress.ceiling, through)
    case .hint(let replica, let names):
      for name in names where !state.isDropped(name.keyspace) {
        let hash = digests.hash(of: name)
        let known = state.recent.position(of: name, hash: hash).map { state.recent.bytes(at: $0) }
        let bytes = known ?? UInt32(name.key.count)
        addHint(replica, name, hash: hash, bytes: bytes, &state)
      }
    case .hintsDone(let replica, let names):
      for name in names {
        batch.delete(key: state.key.hint(replica, name.keyspace, name.key))
        if state.hints.remove(replica, name.keyspace, hash: digests.hash(of: name)) {
          batch.delete(key: state.key.hints(for: replica))
        }
      }
    case .dropHints(let replica): dropHints(for: replica, &state)
    case .dropKeyspace(let keyspace): drop(keyspace, &state)
    case .join(let epoch):
      state.progress.joined = max(state.progress.joined, epoch)
      state.loadRecentKeys()
    case .version(let version): state.progress.raise(to: version)
    case .clear:
      writes.clear(state.partition)
      state.clear(in: &batch)
    case .hold(let write): HolderRows.put(write, into: &batch)
    case .release(let time): batch.delete(key: HolderRows.key(time))
    case .open(let listing, let clock):
      HolderRows.put(opened: listing, into: &batch)
      state.progress.ceiling = max(state.progress.ceiling, clock)
    case .scrubbed(let cursor):
      state.scrub = cursor
      batch.put(key: state.key.antiEntropy, header: Bytes(), value: APRowFormat.scrub(cursor))
    case .skipJournal(let through): state.progress.skipJournal(through: through)
    }
    return true
  }

  private mutating func commit(_ through: HybridTime, _ state: inout APState) {
    guard through > state.progress.stable else { return }
    state.progress.stable = through
    state.recent.raise(to: through, &digests)
    state.journalLoad.forgetAttempts()
    state.loadRecentKeys()
  }

  private func forgetTooManyRecentKeys(_ state: inout APState) {
    guard state.recent.weight > maxRecentKeys else { return }
    // The earliest keys did fit, so only new writes have made the load fail.
    if let through = state.journalLoad.completeThrough, through > state.progress.stable {
      state.journalLoad.forgetAttempts()
    }
    state.forgetRecentKeys()
  }

  /// Planted fault: purges the tombstones that are older than two seconds.
  private mutating func forgetByAge(_ state: inout APState) {
    let latest = state.progress.latest.milliseconds
    let age = HybridTime(milliseconds: max(latest, 2_000) - 2_000)
    for (name, policy, due) in state.recent.deletions(before: age) {
      let hash = digests.hash(of: name)
      batch.delete(key: state.key.record(name.keyspace, name.key))
      writes.note(state.partition, name, APRecord(policy))
      setDue(due, name, isPresent: false, &state)
      let position = state.recent.position(of: name, hash: hash)
      state.recent.set(name, hash: hash, at: position, to: nil)
    }
  }

  private mutating func addHint(
    _ replica: ReplicaID, _ name: KeyName, hash: UInt64, bytes: UInt32, _ state: inout APState
  ) {
    let since = state.progress.latest
    if !state.hints.insert(replica, name.keyspace, hash: hash, bytes: bytes, since: since) {
      batch.put(
        key: state.key.hints(for: replica), header: Bytes(),
        value: APRowFormat.hintsSince(since))
    }
    batch.put(
      key: state.key.hint(replica, name.keyspace, name.key), header: Bytes(),
      value: APRowFormat.hint(bytes: bytes))
  }

  private mutating func dropHints(for replica: ReplicaID, _ state: inout APState) {
    state.hints.remove(replica)
    let rows = state.key.hints(of: replica)
    batch.deleteRange(from: rows.from, to: rows.to)
  }

  private mutating func drop(_ keyspace: KeyspaceID, _ state: inout APState) {
    guard state.dropped.insert(keyspace) else { return }
    state.isDropChanged = true
    state.progress.tombstones.removeAll { $0.keyspace == keyspace }
    state.recent.drop(keyspace)
    state.due.drop(keyspace)
    var ranges = [state.key.records(of: keyspace), state.key.due(keyspace)]
    for replica in state.hints.replicas {
      ranges.append(state.key.hints(of: replica, keyspace))
      if state.hints.remove(replica, keyspace) {
        batch.delete(key: state.key.hints(for: replica))
      }
    }
    for range in ranges { batch.deleteRange(from: range.from, to: range.to) }
  }

  // MARK: Background tasks

  /// Applies the result of a background task. Records not purged now are found by a later task.
  mutating func apply(_ step: APBackgroundTask, to state: inout APState) {
    // Do not purge a record that was rewritten during the task. `RecentKeys` shows such writes, but
    // only if the stable time has not advanced and the table was not emptied.
    if step.stable == state.progress.stable, step.emptied == state.recent.emptied {
      for next in step.next where !state.isDropped(next.keyspace) {
        state.due.note(next.keyspace, next.time, key: next.key)
      }
      for due in step.due where !state.isDropped(due.name.keyspace) { remove(due, of: &state) }
    } else {
      for requested in step.requested where !state.isDropped(requested.keyspace) {
        state.due.note(requested.keyspace, requested.time, key: requested.key)
      }
    }
    guard step.emptied == state.recent.emptied else { return }
    if let load = step.load { add(load, to: &state) }
    if let trim = step.trim, state.journal.apply(trim, &state.progress, into: &batch) {
      state.isTouched = true
    }
  }

  private mutating func add(_ load: JournalLoad.Step, to state: inout APState) {
    // The journal may have lost rows since the load started.
    state.loadRecentKeys()
    guard state.journalLoad.isActive else { return }
    for recent in load.found where !state.isDropped(recent.name.keyspace) {
      let hash = digests.hash(of: recent.name)
      guard state.recent.position(of: recent.name, hash: hash) == nil else { continue }
      guard state.recent.weight < maxRecentKeys else {
        state.forgetRecentKeys()
        return state.loadRecentKeys()
      }
      let record = recent.record.raised(
        to: state.progress.stable, recent.name, hash: hash, &digests)
      state.recent.set(recent.name, hash: hash, at: nil, to: record)
    }
    state.journalLoad.advance(past: load)
    if !state.journalLoad.isActive { state.recent.complete() }
  }

  private mutating func remove(_ due: APBackgroundTask.Due, of state: inout APState) {
    state.isTouched = true
    batch.delete(key: due.row)
    if due.isDeletion { state.progress.countTombstone(due.name.keyspace, by: -1) }
    guard due.isGone,
      state.recent.position(of: due.name, hash: digests.hash(of: due.name)) == nil
    else {
      if let retry = due.retry { state.schedule(due.name, at: retry, isDeletion: false, &batch) }
      return
    }
    batch.delete(key: state.key.record(due.name.keyspace, due.name.key))
  }

  // MARK: Records

  private func shortcut(
    _ incoming: Incoming, at position: Int?, _ state: borrowing APState
  ) -> Shortcut {
    guard incoming.record.policy == .lastWriteWins,
      let version = incoming.record.live.last?.version, version.time > state.progress.stable
    else { return .none }
    guard let position else {
      return version.time > state.recent.unknownThrough ? .replace : .none
    }
    let known = state.recent.version(at: position)
    if version > known { return .replace }
    return version == known || known.time > incoming.stableTime ? .keep : .none
  }

  /// Merges a record into the state. Returns false if the stored record is outside `tier`.
  private mutating func merge(
    _ incoming: Incoming, into state: inout APState, _ store: some StateStore
  ) throws(StorageError) -> Bool {
    records += 1
    let name = incoming.name
    let position = state.recent.position(of: name, hash: incoming.hash)
    switch shortcut(incoming, at: position, state) {
    case .keep: return true
    case .replace:
      let due = position.flatMap { state.recent.due(at: $0) }
      write(incoming.record, incoming, at: position, before: due, &state)
      return true
    case .none:
      let stable = state.progress.stable
      let purge = state.progress.purge
      guard var own = try find(name, incoming.record.policy, state, store) else { return false }
      // If the old record is already due, the background purge removes its purge index entry.
      let due = PurgeTime(own).flatMap { state.isScheduledLater($0) ? $0 : nil }
      own.trim(through: stable, purge: purge)
      // The replica has adopted the sender's stable time, unless it is copying and has none.
      let admitted =
        incoming.isFromCoordinator
        ? incoming.record : own.admitted(of: incoming.record, stableTime: stable)
      var merged = own.merged(
        with: admitted, stableTime: stable, otherStableTime: incoming.stableTime)
      merged.trim(through: stable, purge: purge)
      if merged != own { write(merged, incoming, at: position, before: due, &state) }
      return true
    }
  }

  /// Returns the key's record, including this batch's writes, or `nil` if it needs a disk read.
  private mutating func find(
    _ name: KeyName, _ policy: ConflictPolicy, _ state: borrowing APState, _ store: some StateStore
  ) throws(StorageError) -> APRecord? {
    if let written = writes.lookup(state.partition, name) { return written }
    // The store still has the data from before the partition was cleared in this batch.
    if writes.isCleared(state.partition) { return APRecord(policy) }
    scratch.key.removeAll()
    state.key.appendRecord(name.keyspace, name.key, to: &scratch.key)
    let key = Bytes(scratch.key.bytes)
    switch try state.records.get(key, orFrom: store, tier: tier) {
    case .value(let stored):
      batch.noteRead(bytes: stored.count)
      return try APRecord(stored: stored, name, policy)
    case .absent: return APRecord(policy)
    case .incomplete: return nil
    }
  }

  /// Returns the store keys that must be read to merge `records` and are not cached yet.
  private mutating func missing(
    of records: ArraySlice<KeyedRecord>, stableTime: HybridTime, _ state: inout APState
  ) -> [Bytes] {
    var keys: [Bytes] = []
    guard !writes.isCleared(state.partition) else { return keys }
    for record in records where !state.isDropped(record.name.keyspace) {
      let incoming = Incoming(record, stableTime: stableTime, isFromCoordinator: false, &digests)
      let position = state.recent.position(of: record.name, hash: incoming.hash)
      guard case .none = shortcut(incoming, at: position, state) else { continue }
      let key = state.key.record(record.name.keyspace, record.name.key)
      if state.records.stored(key) == nil { keys.append(key) }
      if keys.count == StateLimits.applyLookups { break }
    }
    return keys
  }

  /// Returns up to `StateLimits.applyLookups` store keys that the next entries need to read.
  /// `batches` must not contain a fully applied batch.
  mutating func missing(
    of batches: some Sequence<APEntries>, _ state: inout APState
  ) -> [Bytes] {
    var keys: [Bytes] = []
    var merged = state.mergedRecords
    for entries in batches {
      let applied = entries.sequence == state.progress.sequence + 1 ? state.progress.entries : 0
      for entry in entries.entries.dropFirst(Int(applied)) {
        switch entry {
        case .update(let record, let stableTime, _):
          keys += missing(of: [record], stableTime: stableTime, &state)
        case .merge(let records, let stableTime):
          keys += missing(of: records.dropFirst(merged), stableTime: stableTime, &state)
          merged = 0
        default: continue
        }
        if keys.count >= StateLimits.applyLookups {
          return Array(keys.prefix(StateLimits.applyLookups))
        }
      }
    }
    return keys
  }

  /// Writes a record. `before` is the replaced record's purge time, if known and not yet due.
  private mutating func write(
    _ record: APRecord, _ incoming: Incoming, at position: Int?, before: PurgeTime?,
    _ state: inout APState
  ) {
    let name = incoming.name
    scratch.key.removeAll()
    state.key.appendRecord(name.keyspace, name.key, to: &scratch.key)
    if record.isEmpty {
      batch.delete(key: Bytes(scratch.key.bytes))
    } else if record.policy != .lastWriteWins {
      batch.rewrite(key: Bytes(scratch.key.bytes), record)
    } else {
      batch.put(key: Bytes(scratch.key.bytes), record)
    }
    writes.note(state.partition, name, record)
    let replaced: HybridTime = position.map { state.recent.version(at: $0).time } ?? .zero
    state.journal.add(name, record, replacing: replaced, &state.progress, into: &batch)
    state.isTouched = true
    state.progress.latest = max(state.progress.latest, record.latest)
    let due = PurgeTime(record)
    if due != before {
      if let before { setDue(before, name, isPresent: false, &state) }
      if let due { setDue(due, name, isPresent: true, &state) }
    }
    let recent = RecentRecord(
      name, hash: incoming.hash, record, after: state.progress.stable, &digests)
    state.recent.set(name, hash: incoming.hash, at: position, to: recent)
  }

  private mutating func setDue(
    _ due: PurgeTime, _ name: KeyName, isPresent: Bool, _ state: inout APState
  ) {
    let time = due.rowTime(at: state.progress.version)
    if isPresent {
      state.schedule(name, at: time, isDeletion: due.isDeletion, &batch)
      state.due.credit += 2
    } else {
      batch.delete(key: state.key.due(name.keyspace, time, name.key))
    }
    if due.isDeletion { state.progress.countTombstone(name.keyspace, by: isPresent ? 1 : -1) }
  }
}

/// A record to merge. `isFromCoordinator` is true for `APEntry.update`, false for `.merge`.
private struct Incoming {
  let name: KeyName
  let record: APRecord
  let stableTime: HybridTime
  let isFromCoordinator: Bool
  let hash: UInt64

  init(
    _ record: KeyedRecord, stableTime: HybridTime, isFromCoordinator: Bool,
    _ digests: inout APDigests
  ) {
    name = record.name
    self.record = record.record
    self.stableTime = stableTime
    self.isFromCoordinator = isFromCoordinator
    hash = digests.hash(of: name)
  }
}

/// The outcome of a merge, if it can be determined without reading the stored record.
private enum Shortcut {
  case replace
  case keep
  case none
}

extension APRecord {
  init(stored: Bytes, _ name: KeyName) throws(StorageError) {
    do throws(WireError) {
      try self.init(decoding: stored)
    } catch {
      throw .damaged("damaged record for key \(name.key) in keyspace \(name.keyspace): \(error)")
    }
  }

  /// Decodes a stored record and checks its policy.
  fileprivate init(stored: Bytes, _ name: KeyName, _ policy: ConflictPolicy) throws(StorageError) {
    try self.init(stored: stored, name)
    guard self.policy == policy else {
      throw .damaged(
        "damaged record \(name.key) in \(name.keyspace): expected conflict policy '\(policy.name)'")
    }
  }
}

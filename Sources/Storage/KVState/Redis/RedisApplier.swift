internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// The apply rules of Redis databases, apart from the writes of keys. See
/// Sources/FrontEnds/KVRedisCommands/README.md.
enum RedisApplier {
  /// Must precede the commit of the entry's keys.
  static func open(_ entry: RedisEntry, in state: inout GroupState) {
    var summary = state.databases[entry.keyspace] ?? DatabaseSummary()
    if !state.databases.contains(entry.keyspace) {
      summary.isUnwritten = state.progress.version.rules.marksUnwrittenDatabases
    }
    summary.nextCollection = max(summary.nextCollection, entry.nextCollection)
    state.databases[entry.keyspace] = summary
  }

  /// Stores the entry's pages, messages and replies.
  static func apply(_ entry: RedisEntry, to state: inout GroupState, _ records: inout BatchRecords)
  {
    let keyspace = entry.keyspace
    if entry.flushes { flush(keyspace, &state, &records) }
    for write in entry.writes.all where write.isRow {
      let row = keyspace.redisRow(write.name)
      if let record = write.record, record.deadline != 0 {
        store(record.value, at: row, lifetime: record.deadline.rawValue, &state, &records)
      } else {
        records.store(write.record, .redis, row, of: state.key, isBlind: true)
      }
    }
    for message in entry.messages {
      records.publish(
        .message, keyspace, message.channel, value: message.payload, at: state.progress,
        isFirst: true)
    }
    for reply in entry.replies where !StateFault.redisReplyForgotten.isPlanted {
      let use = SessionUse(
        stamp: reply.stamp, fingerprint: reply.fingerprint, index: state.progress.index,
        logTimeMilliseconds: state.progress.logTimeMilliseconds, isVetted: true)
      // A stamp that is refused now is also refused at every retry.
      guard case .execute(let position) = state.sessions.admit(use) else {
        // The steps of a staged entry have already written the rows.
        if let rows = KeptReply(.redis(reply.result))?.rows {
          state.sessions.released.append((reply.stamp, rows))
        }
        continue
      }
      let result = divide(reply, of: keyspace) { name, value, lifetime in
        store(value, at: keyspace.redisRow(name), lifetime: lifetime, &state, &records)
      }
      state.sessions.cache(.redis(result), of: use, admittedAt: position)
    }
    guard entry.replies.contains(where: { $0.result.keptSince != nil }) else { return }
    state.sessions.evictAbandoned(
      at: state.progress.elapsedMilliseconds,
      logTimeMilliseconds: state.progress.logTimeMilliseconds)
  }

  /// Deletes the rows of the kept replies that the sessions have discarded.
  static func deleteReleasedReplies(of state: inout GroupState, _ records: inout BatchRecords) {
    for (stamp, rows) in exchange(&state.sessions.released, with: []) {
      for part in 0..<(rows.bytes + Limits.valueBytes - 1) / Limits.valueBytes {
        let row = rows.keyspace.redisRow(RedisRow.reply(to: stamp, part: UInt64(part)))
        records.store(nil, .redis, row, of: state.key)
      }
    }
  }

  /// Returns the result for the session. A large one goes into rows, whose lifetime is in
  /// milliseconds, or 0 if they do not expire.
  static func divide(
    _ reply: RedisEntry.Reply, of keyspace: KeyspaceID,
    addRow: (_ name: Bytes, _ value: Bytes, _ lifetime: UInt64) -> Void
  ) -> RedisResult {
    var result = reply.result
    guard result.replies.count > RedisCallLimits.sessionBytes else {
      result.replies = result.replies.detached()
      return result
    }
    var writer = ByteWriter(capacity: result.replies.count + 32)
    result.encode(into: &writer)
    let encoded = writer.take()
    let keptSince = result.keptSince
    let lifetime = keptSince == nil ? RedisCallLimits.replyMilliseconds : 0
    for (part, start) in stride(from: 0, to: encoded.count, by: Limits.valueBytes).enumerated() {
      let value = encoded[start..<min(start + Limits.valueBytes, encoded.count)]
      addRow(RedisRow.reply(to: reply.stamp, part: UInt64(part)), value, lifetime)
    }
    result = RedisResult(.stored)
    result.isRecorded = true
    guard keptSince != nil else { return result }
    result.keptSince = keptSince
    result.replies = KeptReply.Rows(keyspace: keyspace, bytes: encoded.count).encoded
    return result
  }

  /// Must follow the update of the scanned queues, whose bounds do not cover the new orphans.
  static func commit(
    _ effects: RedisEffects, to state: inout GroupState, _ records: inout BatchRecords
  ) {
    for row in effects.deletedRows { records.store(nil, .redis, row, of: state.key) }
    for (from, to) in effects.deletedRanges {
      records.batch.deleteRange(
        from: state.key.record(.redis, from), to: state.key.record(.redis, to))
    }
    for orphan in effects.orphans { abandon(orphan.id, in: orphan.keyspace, &state, &records) }
  }

  /// Makes the next `expireDue` entry delete the collection's pages.
  static func abandon(
    _ collection: UInt64, in keyspace: KeyspaceID, _ state: inout GroupState,
    _ records: inout BatchRecords
  ) {
    guard !StateFault.orphanKept.isPlanted else { return }
    let now = ExpiryDeadline(max(1, state.progress.elapsedMilliseconds))
    store(Bytes(), at: keyspace.redisRow(RedisRow.orphan(collection)), until: now, &state, &records)
  }

  /// Undoes `abandon` for the collections that a staged part lists (see `StagedRedisEntry`).
  static func retainCollections(
    of part: RedisEntry, _ state: inout GroupState, _ records: inout BatchRecords
  ) {
    let now = ExpiryDeadline(max(1, state.progress.elapsedMilliseconds))
    for collection in part.emptied {
      let row = part.keyspace.redisRow(RedisRow.orphan(collection))
      records.store(nil, .redis, row, of: state.key)
      records.reschedule(KeyName(.redis, row), from: now, to: 0, of: &state)
    }
  }

  private static func store(
    _ value: Bytes, at row: Bytes, lifetime: UInt64, _ state: inout GroupState,
    _ records: inout BatchRecords
  ) {
    let expiry = ExpiryDeadline(milliseconds: lifetime, after: state.progress.elapsedMilliseconds)
    store(value, at: row, until: lifetime == 0 ? 0 : expiry, &state, &records)
  }

  private static func store(
    _ value: Bytes, at row: Bytes, until deadline: ExpiryDeadline, _ state: inout GroupState,
    _ records: inout BatchRecords
  ) {
    var record = Record(version: .zero, value: value)
    record.deadline = deadline
    records.store(record, .redis, row, of: state.key, isBlind: true)
    records.reschedule(KeyName(.redis, row), from: 0, to: deadline, of: &state)
  }

  /// Deletes all keys, their deadlines and their pages. Scripts and stored replies remain.
  private static func flush(
    _ keyspace: KeyspaceID, _ state: inout GroupState, _ records: inout BatchRecords
  ) {
    let key = state.key
    let range = state.key.records(of: keyspace)
    records.batch.deleteRange(from: range.from, to: range.to)
    records.batch.deleteRange(
      from: key.record(.redis, keyspace.redisRow(RedisRow.page(0, of: RedisRow.unconfirmedPops))),
      to: key.record(.redis, keyspace.redisRow(RedisRow.page(0, of: .max))))
    for kind in DeadlineRow.Kind.allCases where kind.isOfRecords {
      records.clear(DeadlineRow.Queue(kind: kind, keyspace: keyspace), of: &state)
    }
    state.databases[keyspace]?.removeAllKeys()
    records.publish(.flush, keyspace, "*", value: Bytes(), at: state.progress, isFirst: true)
    // Later entries of this batch would still find the deleted records in the store.
    records.batch.close()
  }
}

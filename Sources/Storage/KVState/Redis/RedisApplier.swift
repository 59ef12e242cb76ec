internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// The apply rules of Redis databases, apart from the writes of keys. See docs/internals/redis.md.
enum RedisApplier {
  /// Must precede the commit of the entry's keys.
  static func open(_ entry: RedisEntry, in state: inout GroupState) {
    var summary = state.databases[entry.keyspace] ?? DatabaseSummary()
    if !state.databases.contains(entry.keyspace) {
      summary.isUnwritten = state.progress.version >= .fourth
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
      records.store(
        write.record, .redis, keyspace.redisRow(write.name), of: state.key, isBlind: true)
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
      guard case .execute(let position) = state.sessions.admit(use) else { continue }
      let result = keep(reply, of: keyspace, &state, &records)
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

  /// Returns the result for the session. A large one goes into rows.
  private static func keep(
    _ reply: RedisEntry.Reply, of keyspace: KeyspaceID, _ state: inout GroupState,
    _ records: inout BatchRecords
  ) -> RedisResult {
    var result = reply.result
    guard result.replies.count > RedisCallLimits.sessionBytes else {
      result.replies = result.replies.detached()
      return result
    }
    var writer = ByteWriter(capacity: result.replies.count + 16)
    result.encode(into: &writer)
    let encoded = writer.take()
    let keptSince = KeptReplyFault.keptReplyExpires.isPlanted ? nil : result.keptSince
    let expiry = ExpiryDeadline(
      milliseconds: RedisCallLimits.replyMilliseconds, after: state.progress.elapsedMilliseconds)
    for (part, start) in stride(from: 0, to: encoded.count, by: Limits.valueBytes).enumerated() {
      let row = keyspace.redisRow(RedisRow.reply(to: reply.stamp, part: UInt64(part)))
      let value = encoded[start..<min(start + Limits.valueBytes, encoded.count)]
      store(value, at: row, until: keptSince == nil ? expiry : 0, &state, &records)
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
      from: key.record(.redis, keyspace.redisRow(RedisRow.page(0, of: RedisRow.heldElements))),
      to: key.record(.redis, keyspace.redisRow(RedisRow.page(0, of: .max))))
    records.clear(DeadlineRow.Queue(kind: .record, keyspace: keyspace), of: &state)
    state.databases[keyspace]?.removeAllKeys()
    records.publish(.flush, keyspace, "*", value: Bytes(), at: state.progress, isFirst: true)
    // Later entries of this batch would still find the deleted records in the store.
    records.batch.close()
  }
}

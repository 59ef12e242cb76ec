package import KVBase
package import KVCommand
internal import KVLeaderless

/// The applied state of a Redis database, for one `RedisJob`.
package final class StoredDatabase<Store: StateStore>: DatabaseReader {
  private var source: RecordSource<Store>
  private let keyspace: KeyspaceID
  private let intents: SagaIntents

  fileprivate init(_ source: RecordSource<Store>, _ keyspace: KeyspaceID, _ intents: SagaIntents) {
    self.source = source
    self.keyspace = keyspace
    self.intents = intents
  }

  package func record(_ key: Bytes) throws(ReadFailure) -> Record? {
    guard let record = try read(keyspace, key) else { return nil }
    return try withDeadlineOfLease(record)
  }

  package func row(_ name: Bytes) throws(ReadFailure) -> Bytes? {
    try read(.redis, keyspace.redisRow(name))?.value
  }

  package func records(from start: Bytes, to end: Bytes?) throws(ReadFailure) -> [ScannedRecord] {
    var found: [ScannedRecord]
    do throws(Interruption) {
      let range = KeyRange(from: start, to: end)
      found = try source.records(keyspace, in: range, descending: false, limit: Limits.pageRecords)
        .records
    } catch {
      throw error.readFailure
    }
    for at in found.indices { found[at].record = try withDeadlineOfLease(found[at].record) }
    return found
  }

  package func claim(on key: Bytes?) -> SagaClaim {
    guard !intents.isEmpty else { return .none }
    guard let key else { return intents.containsKey(of: keyspace) ? .lock : .none }
    let name = KeyName(keyspace, key)
    return intents.lock(on: name) != nil ? .lock : intents.contains(name) ? .writeIntent : .none
  }

  private func withDeadlineOfLease(_ record: consuming Record) throws(ReadFailure) -> Record {
    guard record.lease != 0 else { return record }
    record.deadline = try read(.leases, LeaseRow.key(keyspace, record.lease))?.deadline ?? 1
    return record
  }

  private func read(_ keyspace: KeyspaceID, _ key: Bytes) throws(ReadFailure) -> Record? {
    do throws(Interruption) { return try source.record(keyspace, key) } catch {
      throw error.readFailure
    }
  }
}

extension Interruption {
  fileprivate var readFailure: ReadFailure {
    if case .storage(let error) = self { .storage(error) } else { .wouldBlock }
  }
}

extension StateMachines {
  /// Prepares a job on the apply thread. An inline reader is valid until the next apply, and any
  /// other may move to another thread. Returns `nil` if the group is not open.
  ///
  /// `answers` has the result of each call that must not run, such as a retry.
  package func begin(_ job: RedisJob, isInline: Bool) throws(StorageError) -> (
    reader: StoredDatabase<Store>, context: RedisJob.Context, answers: [CommandResult?]
  )? {
    guard let slot = groups.slot(of: job.group) else { return nil }
    var context = job.context
    let keyspace = context.keyspace
    let progress = groups[slot: slot].progress
    context.summary = groups[slot: slot].databases[keyspace]
    context.isInline = isInline
    context.appliedMilliseconds = progress.elapsedMilliseconds
    // The job is discarded if entries of a later term have made the difference negative.
    let applied = min(groups[slot: slot].millisecondsInTerm, job.millisecondsInTerm)
    context.elapsedMilliseconds = progress.elapsedMilliseconds + job.millisecondsInTerm - applied
    let refusal =
      groups[slot: slot].isDropped(keyspace) ? .keyspaceDropped : progress.transactionRefusal
    let answers = job.calls.map { call in
      refusal
        ?? groups[slot: slot].sessions.answer(
          to: call, logTimeMilliseconds: progress.logTimeMilliseconds,
          wallMilliseconds: context.wallMilliseconds)
    }
    if progress.version >= .fourth, job.calls.contains(where: { $0.popWindow != nil }) {
      let sessions = groups[slot: slot].sessions
      let load = sessions.keptReplyLoad(
        at: context.elapsedMilliseconds, logTimeMilliseconds: progress.logTimeMilliseconds)
      for call in job.calls where call.popWindow != nil {
        let session = sessions.index(of: call.stamp.client).map { sessions.sessions[$0] }
        context.replySpace[call.stamp] = load.space(for: call.stamp, in: session)
      }
    }
    let origin: RecordSource<Store>.Origin =
      isInline ? .batch(LookedUpRecords(), store, .memory) : .view(try store.makeView())
    let source = RecordSource(groups[slot: slot].key, origin)
    return (StoredDatabase(source, keyspace, groups[slot: slot].sagas.intents), context, answers)
  }
}

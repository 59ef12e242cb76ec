import KVBase
import KVCommand
import KVState
import KVWire

/// The features that a run with Redis calls must exercise to be a valid test.
package enum RedisFeature: String, Sendable, CaseIterable {
  case reply = "checked replies"
  case backgroundJob = "background jobs"
  case page = "entries with pages"
  case largeReply = "large recorded replies"
  case emptyRetry = "recorded retries without an effect"
  case abort = "aborted transactions"
  case redelivery = "redeliveries"
}

/// The `ReferenceDatabase` after every committed call. The first replica to apply an entry extends
/// the ledger.
///
/// The model takes the commands and their time from the leader's job, and their order from the
/// entry's replies. It ignores the entry's writes. Each call has a unique fingerprint.
///
/// - A recorded result must be the model's, and no call may run twice or after it has failed.
/// - Any other result must match a state between the call's start and its reply, and change
///   nothing.
/// - Each replica must have the model's keys, a summary that counts them, and the pages that their
///   heads count. Other pages must be reclaimed.
///
/// Half of the jobs miss the cache, some take up to 30 ms, and connections break during slow calls.
/// The runs are invalid if a `RedisFeature` never occurred.
struct RedisLedger {
  typealias Finding = (check: Check, what: String)

  private struct Job {
    /// The end of the leader's log when the job started.
    let after: LogIndex
    let time: UInt64
    let calls: [RedisCall]
  }

  var keyspace: (id: KeyspaceID, group: GroupID)?
  var counts: [RedisFeature: Int] = [:]
  private(set) var latest = ReferenceDatabase()
  /// An entry adds one state for each of its calls.
  private(set) var states = [(index: LogIndex.zero, state: ReferenceDatabase())]
  private var elapsed: [LogIndex: UInt64] = [:]
  private var jobs: [Term: [Job]] = [:]
  /// The time of each job that has had the call.
  private var times: [UInt64: [UInt64]] = [:]
  private var results: [UInt64: RedisResult] = [:]
  /// The calls that have ended without an effect, as far as their clients know.
  private var closed: Set<UInt64> = []
  private var staging = ReferenceStaging()

  mutating func started(_ job: RedisJob, at time: UInt64, on leader: NodeReport.Group) {
    jobs[leader.term, default: []].append(Job(after: leader.last, time: time, calls: job.calls))
    for call in job.calls { times[call.fingerprint, default: []].append(time) }
  }

  // MARK: Entries

  /// Adds the entry at a position of an applied batch.
  mutating func append(_ at: Int, of entries: [LogEntry], _ batch: ApplyResult) -> Finding? {
    guard let (id, group) = keyspace, group == batch.group else { return nil }
    let entry = entries[at]
    let time = entries[(at + 1)...].reduce(batch.elapsedMilliseconds) {
      $0 - UInt64($1.elapsedDelta)
    }
    elapsed[entry.index] = time
    latest.version = entry.index
    switch staging.append(entry) {
    case .redis(let effects)?: return run(effects, of: entry, at: time)
    case .expire?, .expireDue?, .expireDueWithHistory?, .sweep?: break
    case .mutate(id, let key, let mutation)?:
      guard case .effective(entry.index) = batch.results[at].conclusion else { break }
      latest[key.string] =
        if case .put(let put) = mutation { .init(value: .string(put.value.string)) } else { nil }
    default: return nil
    }
    latest.advance(to: time)
    states.append((entry.index, latest))
    return nil
  }

  private mutating func run(_ effects: RedisEntry, of entry: LogEntry, at time: UInt64) -> Finding?
  {
    // A leader runs one job at a time.
    guard let job = jobs[entry.term]?.last(where: { $0.after < entry.index }), job.time <= time
    else { return (.redis, "entry \(entry.index) has no job from before its time of \(time) ms") }
    latest.advance(to: job.time)
    counts[.redelivery, default: 0] += latest.returnOverdueElements()
    if effects.writes.all.contains(where: \.isRow) { counts[.page, default: 0] += 1 }
    latest.messages = []
    states.append((entry.index, latest))
    for reply in effects.replies {
      guard let call = job.calls.first(where: { $0.fingerprint == reply.fingerprint }) else {
        return (.redis, "entry \(entry.index) has a reply to a call that its job did not have")
      }
      var name: String { "entry \(entry.index) ran \(call.commandList)" }
      guard results.updateValue(reply.result, forKey: reply.fingerprint) == nil else {
        return (.exactlyOnce, "\(name) for a second time")
      }
      if closed.contains(reply.fingerprint) {
        return (.exactlyOnce, "\(name) after the call had ended without an effect")
      }
      let before = latest.items
      if let expected = latest.run(call, returning: reply.result) {
        return (.redis, "\(name) and returned \(reply.result.text) instead of \(expected)")
      }
      states.append((entry.index, latest))
      if call.isRetry, before == latest.items { counts[.emptyRetry, default: 0] += 1 }
      if reply.result.replies.count > RedisCallLimits.sessionBytes {
        counts[.largeReply, default: 0] += 1
      }
    }
    guard latest.messages != effects.messages else { return nil }
    return (.redis, "entry \(entry.index) has \(effects.messages) instead of \(latest.messages)")
  }

  // MARK: Replies

  /// Reports that a call has had no effect, and must never have one.
  mutating func close(_ call: RedisCall) -> Finding? {
    closed.insert(call.fingerprint)
    guard results[call.fingerprint] != nil else { return nil }
    return (.exactlyOnce, "\(call.commandList) ran, but its client got another outcome")
  }

  /// Checks a result that a client has received. `first` is the latest state at the invocation.
  mutating func check(
    _ result: RedisResult, of call: RedisCall, from first: Int, _ receipt: Receipt
  )
    -> Finding?
  {
    counts[.reply, default: 0] += 1
    if result.status == .aborted { counts[.abort, default: 0] += 1 }
    var name: String { "\(call.commandList) returned \(result.text) at entry \(receipt.index)" }
    if result.isRecorded {
      guard let logged = results[call.fingerprint] else {
        return (.exactlyOnce, "\(name), but the log lacks this result, so the call can run again")
      }
      return logged == result ? nil : (.redis, "\(name), but the log has \(logged.text)")
    }
    var expected = "no result, because no job had the call"
    // The first state can follow the receipt, because a job does not wait for an expiry entry.
    for (index, state) in states[first...] where index <= max(receipt.index, states[first].index) {
      for time in times[call.fingerprint] ?? [] {
        var after = state
        // A key must not appear expired before the log's time has reached its deadline.
        after.advance(to: min(time, elapsed[receipt.index] ?? 0))
        after.version = .zero
        _ = after.returnOverdueElements()
        let correct = after.run(call, returning: result)
        if correct == nil, after.items == state.items, after.holds.count == state.holds.count,
          after.messages == state.messages
        {
          return close(call)
        }
        expected = correct ?? "a recorded result"
      }
    }
    return (.redis, "\(name) instead of \(expected)")
  }

  /// Checks the result of a native get.
  func check(_ record: Record?, of key: Bytes, from first: Int) -> Finding? {
    if states[first...].contains(where: { $0.state.has(record, at: key) }) { return nil }
    return (.redis, "a get of \(key) returned \(String(describing: record))")
  }

  // MARK: Replicas

  func expectsNoParts(after batch: ApplyResult) -> Bool {
    batch.group == keyspace?.group && !staging.hasParts(at: batch.index)
  }

  /// Compares a replica's keys with the model, and its summary and pages with its keys.
  func check(_ snapshot: StateSnapshot, of group: GroupID) -> Finding? {
    guard keyspace?.group == group, let records = try? snapshot.records() else { return nil }
    if records.contains(where: { $0.keyspace == .staging }), !staging.hasParts(at: snapshot.index) {
      return (.leftOver, "staged rows remain, although no write is being staged")
    }
    return check(records, of: group, at: snapshot.index)
  }

  func check(
    _ records: [(keyspace: KeyspaceID, key: Bytes, Record)], of group: GroupID, at index: LogIndex
  ) -> Finding? {
    guard let keyspace, keyspace.group == group,
      let model = states.last(where: { $0.index <= index })?.state
    else { return nil }
    let keys = records.filter { $0.keyspace == keyspace.id }
    let live = keys.filter { model.isLive(deadline: $0.2.deadline) }
    for (_, key, record) in live
    where !model.has(record, at: key) || model[key.string]?.deadline != record.deadline {
      return (.redis, "\(key) is \(record) instead of \(String(describing: model[key.string]))")
    }
    guard live.count == model.liveKeyCount else {
      return (.redis, "there are \(live.count) keys instead of \(model.liveKeyCount)")
    }
    return RedisRows(records).check(against: keys.map(\.2))
  }
}

extension RedisResult {
  fileprivate var text: String { "\(status) \(replyList.map(\.string))" }
}

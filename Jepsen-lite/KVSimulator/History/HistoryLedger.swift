import KVBase
import KVCommand
import KVState

/// The features that a run with a history keyspace must exercise to be a valid test.
package enum HistoryFeature: String, Sendable, CaseIterable {
  case transaction = "transactions"
  case oldRead = "reads of old revisions"
  case laterPage = "later pages"
  case compaction = "compactions"
  case event = "watch events"
  case expiry = "watched expiries"
  case compactedWatch = "compacted watches"
}

/// The `ReferenceHistory` of a run's only history keyspace at every log index. The first replica to
/// apply an entry extends the ledger, and must report the result that the model predicts.
///
/// The model takes only the commands and the elapsed time from the log. A read must return the
/// model's reply for the receipt's log index or a later one. A `CheckedRevisionWatch` may end only
/// if it is below the floor. After healing, all leases must expire, and all watches must reach the
/// last revision. The runs are invalid if a `HistoryFeature` never occurred.
struct HistoryLedger {
  private struct Attempt: Hashable {
    var client: ClientID
    var sequence: UInt64
  }

  private(set) var latest = ReferenceHistory()
  private var keyspace: (id: KeyspaceID, group: GroupID, retentionSeconds: UInt32)?
  /// Each state holds from its index until the next one.
  private var states = [(index: LogIndex.zero, state: ReferenceHistory())]
  /// The result of each client command, which a retry may return again.
  private var results: [Attempt: CommandResult] = [:]
  private var replies: [HistoryRequest: [CommandResult]] = [:]

  var group: GroupID? { keyspace?.group }

  func revision(at index: LogIndex) -> Revision {
    states.last { $0.index <= index }?.state.revision ?? 1
  }

  /// Adds the entry at a position of an applied batch. Returns its problem, if any.
  mutating func append(_ at: Int, of entries: [LogEntry], _ batch: ApplyResult) -> String? {
    let entry = entries[at]
    let result = batch.results[at]
    let command = entry.kind == .command ? try? Command(decoding: entry.payload) : nil
    if case .openHistory(let id, let settings)? = command?.body {
      keyspace = (id, batch.group, settings.retentionSeconds)
    }
    guard let (id, group, retention) = keyspace, group == batch.group else { return nil }
    let later = entries[(at + 1)...].reduce(0) { $0 + UInt64($1.elapsedDelta) }
    latest.now = batch.elapsedMilliseconds - later
    defer { states.append((entry.index, latest)) }
    guard let command else { return nil }
    switch command.body {
    case .expireDue, .sweep: latest.trim(retentionSeconds: retention)
    case .expireDueWithHistory:
      latest.trim(retentionSeconds: retention)
      latest.expire()
    case .mutate(id, let key, let mutation) where runs(command, result):
      latest.run(mutation, of: key, .standard)
    case .transaction(let native) where native.keyspace == id && runs(command, result):
      for case .mutate(let key, let mutation, let lifetime) in native.then {
        latest.run(mutation, of: key, lifetime)
      }
    case .history(id, let request) where runs(command, result):
      let expected = CommandResult.history(latest.run(request, in: id))
      replies[request, default: []].append(expected)
      guard result != expected else { break }
      return "entry \(entry.index) returned \(result) instead of \(expected): \(request)"
    default: break
    }
    return nil
  }

  /// Whether the entry must execute its command, which takes effect at most once.
  private mutating func runs(_ command: Command, _ result: CommandResult) -> Bool {
    if result.conclusion == .sessionRefused { return false }
    let attempt = Attempt(client: command.session.client, sequence: command.session.sequence)
    if let earlier = results[attempt] {
      if case .effective = earlier.conclusion { return false }
      if case .history = earlier, earlier.conclusion == .other { return false }
      if Self.isRepetition(result, of: earlier) { return false }
    }
    results[attempt] = result
    return true
  }

  private static func isRepetition(_ result: CommandResult, of original: CommandResult) -> Bool {
    guard case .history(var reduced) = original else { return result == original }
    reduced.body = .forgotten
    return result == original || result == .history(reduced)
  }

  /// Checks a reply that a client has received. A read may have seen entries after its `index`.
  func problem(with reply: HistoryReply, to request: HistoryRequest, at index: LogIndex) -> String?
  {
    guard request.isReadOnly else {
      let isKnown = replies[request]?.contains { Self.isRepetition(.history(reply), of: $0) }
      return isKnown == true ? nil : "no entry has returned \(reply) for \(request)"
    }
    var reply = reply
    var expected = [HistoryReply]()
    if case .events(let events, let next) = reply.body {
      reply.body = .events(events.withSortedExpiries, next: next)
    }
    let first = states.lastIndex { $0.index <= index } ?? 0
    for (_, var state) in states[first...] {
      state.now = states[first].state.now
      expected.append(state.run(request, in: reply.keyspace))
      if expected.last == reply { return nil }
    }
    return "a read at entry \(index) returned \(reply) instead of \(expected[0]): \(request)"
  }
}

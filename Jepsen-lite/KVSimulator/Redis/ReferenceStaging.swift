import KVBase
import KVCommand

/// Joins the parts of staged writes, so that the `RedisLedger` sees each write as one entry.
///
/// Any reply or replica with only some of a write's effects therefore fails the checks. No backup
/// may have a staged row, and none may remain at the end.
struct ReferenceStaging {
  private var parts: [RedisEntry] = []
  private var term = Term.zero
  /// The indexes at which the group has staged parts.
  private var indexes: Set<LogIndex> = []

  func hasParts(at index: LogIndex) -> Bool { indexes.contains(index) }

  /// Returns the entry's command. A commit has the effects of all its parts.
  mutating func append(_ entry: LogEntry) -> CommandBody? {
    defer { if !parts.isEmpty { indexes.insert(entry.index) } }
    if exchange(&term, with: entry.term) != entry.term { parts = [] }
    let body = entry.kind == .command ? try? Command(decoding: entry.payload).body : nil
    if case .stage(let part)? = body {
      if part.number == 0 { parts = [] }
      if case .redis(let own)? = try? Command(decoding: part.payload).body { parts.append(own) }
    }
    guard case .redis(var whole)? = body, whole.stagedParts > 0 else { return body }
    for part in exchange(&parts, with: []) {
      for write in part.writes.all { whole.writes.append(write) }
      whole.messages += part.messages
    }
    let writes = whole.writes
    // No reply of the workload needs a second row.
    whole.replies = whole.replies.map { reply in
      let at = writes.position(of: RedisRow.reply(to: reply.stamp, part: 0), isRow: true)
      var row = ByteReader(at.flatMap { writes.all[$0].record?.value } ?? Bytes())
      let result = (try? RedisResult(from: &row)) ?? reply.result
      return RedisEntry.Reply(stamp: reply.stamp, fingerprint: reply.fingerprint, result: result)
    }
    return .redis(whole)
  }
}

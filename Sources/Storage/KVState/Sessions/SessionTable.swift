internal import KVBase
internal import KVCommand

/// The session-related details of a command's log entry.
struct SessionUse {
  var stamp: SessionStamp
  var fingerprint: UInt64
  var index: LogIndex
  /// The group's log time (the latest leader timestamp in its log) as of this entry.
  var logTimeMilliseconds: UInt64
  /// Whether the command has already run, after `SessionTable.answer` has checked its stamp.
  var isVetted = false

  /// The use by an `ImportedEntry`. A migrated session has neither fingerprints nor a last use, so
  /// these entries record none either. Sessions of equal rank are evicted in order of creation, no
  /// client is ahead of the log, and the total number of results is not limited. These are the
  /// rules by which other replicas applied the original entry.
  static func imported(_ stamp: SessionStamp) -> SessionUse {
    SessionUse(stamp: stamp, fingerprint: 0, index: .zero, logTimeMilliseconds: .max)
  }

  var isImported: Bool { index == .zero }
}

/// The decision whether to execute a command that belongs to a client session.
enum Admission {
  /// Execute the command. `position` is the session's array index in the `SessionTable`.
  case execute(position: Int)
  /// Do not execute the command, because it is a retry or is rejected. Return this result instead.
  case respond(CommandResult)
}

/// The client sessions of one group, and which of them the current batch changed. The table depends
/// only on the group's entries, so it is identical on all replicas. Each client ID contains the
/// client's creation time. The table's clock is *log time*, the latest leader timestamp in the
/// group's log.
///
/// For each command, the caller calls `admit`. If the command is admitted, the caller executes it
/// and caches its result. At the end of a batch, `SessionJournal` writes the changes and calls
/// `batchEnded`.
///
/// **A retry never takes effect twice.** A client in the table gets its cached result, or a
/// rejection if it has acknowledged that result. A client that is not in the table is either new or
/// was evicted. To tell the two apart, the table keeps a *cutoff* that is at least the creation
/// time of every evicted client. A client created after the cutoff was never evicted and must be
/// new.
///
/// **No client is locked out.** The cutoff never passes log time, because a session whose creation
/// time is ahead of log time is not evicted. Such sessions may fill only part of the table
/// (`StateLimits.sessionsAhead`), so there is always another session to evict. A new client ID
/// created after the cutoff and not after log time is therefore admitted. A client whose ID is
/// rejected gets a creation time for its next ID (`renewAt`).
struct SessionTable {
  /// A client is rejected as expired if it has no session and its ID was created at or before this
  /// time, because its session may have been evicted.
  var cutoffMilliseconds: UInt64 = 0
  /// The sorted client IDs, parallel to `sessions`. They are a separate array so that a binary
  /// search reads only the IDs.
  private(set) var clients: [ClientID] = []
  private(set) var sessions: [Session] = []
  /// Each session's `Session.evictionRank`, parallel to `sessions`, so that choosing a session to
  /// evict reads only this array.
  private var ranks: [UInt64] = []
  private let limit: Int
  private let resultLimit: Int
  /// Total number of cached results in all sessions.
  private var resultCount = 0

  /// Clients whose sessions the current batch changed, without duplicates. The batch may also have
  /// evicted some of them.
  private(set) var changed: [ClientID] = []
  /// Clients that the current batch evicted.
  private(set) var evicted: [ClientID] = []
  /// The kept replies that the current batch discarded. The applier must delete their rows.
  var released: [(stamp: SessionStamp, rows: KeptReply.Rows)] = []

  init(
    limit: Int = ReplicaLimits().sessionsPerGroup, resultLimit: Int = StateLimits.resultsPerGroup
  ) {
    precondition(limit >= 2, "the session limit must be at least 2, got \(limit)")
    self.limit = limit
    self.resultLimit = resultLimit
  }

  var count: Int { clients.count }

  /// Returns the index in `clients` of the first ID at or above `client`.
  func position(of client: ClientID) -> Int {
    firstPosition(below: clients.count) { clients[$0] >= client }
  }

  /// Returns the array index of the client's session, or `nil` if it has none.
  func index(of client: ClientID) -> Int? {
    let position = position(of: client)
    return position < clients.count && clients[position] == client ? position : nil
  }

  /// Returns the number of clients created at or before `time`. They form a prefix of `clients`.
  private func countCreated(through time: UInt64) -> Int {
    time == .max ? count : position(of: ClientID(createdMilliseconds: time + 1, random: 0))
  }

  // MARK: Commands

  /// Decides from a command's client ID and sequence number whether to execute it. Also discards
  /// the cached results that the command acknowledges.
  mutating func admit(_ use: SessionUse) -> Admission {
    let stamp = use.stamp
    guard let position = index(of: stamp.client) else { return admitUnknown(use) }
    noteUse(position, at: use.index, acknowledgingBelow: stamp.lowestUnacknowledged)
    guard stamp.sequence >= sessions[position].lowestUnacknowledged else {
      return .respond(.sequenceTooLow)
    }
    if let kept = sessions[position].cachedResult(stamp.sequence) {
      return .respond(isSame(kept, use) ? kept.result : .sequenceReused)
    }
    guard sessions[position].results.count < Limits.resultsPerSession else {
      return .respond(.tooManyUnacknowledged)
    }
    return .execute(position: position)
  }

  /// Returns the result of a Redis call that the leader must not execute. Unlike `admit`, it
  /// changes nothing. It refuses a client from the future, so that `admit` need not refuse the
  /// call's entry.
  func answer(to call: RedisCall, logTimeMilliseconds logTime: UInt64, wallMilliseconds: UInt64)
    -> CommandResult?
  {
    let stamp = call.stamp
    guard stamp.client != .none else { return nil }
    guard stamp.sequence >= stamp.lowestUnacknowledged else { return .sequenceTooLow }
    guard let position = index(of: stamp.client) else {
      let created = stamp.client.createdMilliseconds
      let now = max(logTime, wallMilliseconds)
      let renewAt = max(cutoffMilliseconds &+ 1, now)
      if created <= cutoffMilliseconds { return .sessionExpired(renewAt: renewAt) }
      return created > renewAt ? .createdAhead(renewAt: renewAt) : nil
    }
    guard stamp.sequence >= sessions[position].lowestUnacknowledged else { return .sequenceTooLow }
    guard let kept = sessions[position].cachedResult(stamp.sequence) else { return nil }
    return kept.fingerprint == call.fingerprint ? kept.result : .sequenceReused
  }

  private func isSame(_ kept: CachedResult, _ use: SessionUse) -> Bool {
    if StateFault.fingerprintIgnored.isPlanted { return true }
    // A migrated result has the fingerprint 0, and its retry may arrive after the migration.
    return kept.fingerprint == use.fingerprint || kept.fingerprint == 0
  }

  private mutating func admitUnknown(_ use: SessionUse) -> Admission {
    let stamp = use.stamp
    let created = stamp.client.createdMilliseconds
    let logTime = use.logTimeMilliseconds
    // The creation time that a rejected client should use for a new ID. It is above
    // `cutoffMilliseconds`, so that the new ID does not count as expired. If possible, it is not
    // ahead of the entry's log time.
    let renewAt = max(cutoffMilliseconds &+ 1, logTime)
    guard created > cutoffMilliseconds else { return .respond(.sessionExpired(renewAt: renewAt)) }
    guard stamp.sequence >= stamp.lowestUnacknowledged else { return .respond(.sequenceTooLow) }
    if created > logTime, !use.isVetted,
      count - countCreated(through: logTime) >= StateLimits.sessionsAhead(of: limit)
    {
      return .respond(.createdAhead(renewAt: renewAt))
    }
    while clients.count >= limit {
      guard evictFirst(asOf: logTime) else { return .respond(.createdAhead(renewAt: renewAt)) }
    }
    let session = Session(
      client: stamp.client, lowestUnacknowledged: stamp.lowestUnacknowledged, lastUse: use.index)
    let position = insert(session)
    // The session must be stored even if its first command caches no result.
    noteChange(position)
    return .execute(position: position)
  }

  /// Caches the result of a command. `position` is the array index that the command's session had
  /// when `admit` was called. The command may have expired sessions since then, which shifts the
  /// indexes. If it expired its own session, nothing is cached.
  mutating func cache(_ result: CommandResult, of use: SessionUse, admittedAt position: Int) {
    var position = position
    if position >= clients.count || clients[position] != use.stamp.client {
      guard let found = index(of: use.stamp.client) else { return }
      position = found
    }
    sessions[position].cache(
      CachedResult(
        sequence: use.stamp.sequence, fingerprint: use.fingerprint, result: result))
    resultCount += 1
    ranks[position] = sessions[position].evictionRank
    noteChange(position)
    // Evict sessions if too many results are cached in total. Clients that were killed never
    // acknowledge theirs.
    while resultCount > resultLimit, !use.isImported {
      guard evictFirst(asOf: use.logTimeMilliseconds) else { return }
    }
  }

  /// Ends a client's session. An ended session is evicted first; until then, the client's commands
  /// are rejected. Does nothing for an unknown client.
  mutating func end(_ client: ClientID, at index: LogIndex) {
    guard let position = self.index(of: client) else { return }
    noteUse(position, at: index, acknowledgingBelow: Session.ended)
  }

  /// Evicts the clients created at or before `time`, and rejects such clients from now on. `time`
  /// is capped at `logTimeMilliseconds`, the latest timestamp in the group's log.
  mutating func expire(throughMilliseconds time: UInt64, logTimeMilliseconds: UInt64) {
    let time = min(time, logTimeMilliseconds)
    cutoffMilliseconds = max(cutoffMilliseconds, time)
    for position in (0..<countCreated(through: time)).reversed() { evict(position) }
  }

  /// Evicts the session with the lowest `Session.evictionRank` among the clients created at or
  /// before `logTime`. Returns false if there is none. A linear search is acceptable: scanning
  /// 4,096 contiguous numbers takes a few microseconds, and it is needed only for a new client or
  /// when too many results are cached.
  private mutating func evictFirst(asOf logTime: UInt64) -> Bool {
    let end = countCreated(through: logTime)
    guard end > 0 else { return false }
    var first = 0
    for position in 1..<end where ranks[position] < ranks[first] { first = position }
    evict(first)
    return true
  }

  /// Removes a session. Raises `cutoffMilliseconds` to the client's creation time, so that the
  /// client is rejected as expired instead of being mistaken for a new one.
  private mutating func evict(_ position: Int) {
    release(position, below: Session.ended)
    let client = clients.remove(at: position)
    resultCount -= sessions.remove(at: position).results.count
    ranks.remove(at: position)
    evicted.append(client)
    if StateFault.evictedWithoutFloor.isPlanted { return }
    cutoffMilliseconds = max(cutoffMilliseconds, client.createdMilliseconds)
  }

  private mutating func noteUse(
    _ position: Int, at index: LogIndex, acknowledgingBelow watermark: UInt64
  ) {
    sessions[position].use(at: index)
    if sessions[position].keptBytes > 0 { release(position, below: watermark) }
    acknowledge(position, below: watermark)
    ranks[position] = sessions[position].evictionRank
    noteChange(position)
  }

  private mutating func acknowledge(_ position: Int, below watermark: UInt64) {
    let before = sessions[position].results.count
    sessions[position].acknowledge(below: watermark)
    resultCount -= before - sessions[position].results.count
  }

  private mutating func noteChange(_ position: Int) {
    guard !sessions[position].isChanged else { return }
    sessions[position].isChanged = true
    changed.append(clients[position])
  }

  // MARK: Kept replies

  /// `now` is the group's elapsed time. As in `evictFirst`, a linear search is acceptable.
  func keptReplyLoad(at now: UInt64, logTimeMilliseconds logTime: UInt64) -> KeptReplyLoad {
    var load = KeptReplyLoad(sessionLimit: limit, resultLimit: resultLimit)
    let evictable = countCreated(through: logTime)
    var oldest: Int?
    for position in ranks.indices where ranks[position] >= Session.keepingRank {
      load.add(sessions[position])
      if position < evictable, ranks[position] <= ranks[oldest ?? position] { oldest = position }
    }
    if load.isFull, let oldest, sessions[oldest].isAbandoned(at: now) { load.abandoned = oldest }
    return load
  }

  /// Makes room for kept replies, so that those of dead clients do not block pops for ever.
  mutating func evictAbandoned(at now: UInt64, logTimeMilliseconds logTime: UInt64) {
    while let position = keptReplyLoad(at: now, logTimeMilliseconds: logTime).abandoned {
      evict(position)
    }
  }

  private mutating func release(_ position: Int, below watermark: UInt64) {
    for cached in sessions[position].results {
      guard cached.sequence < watermark else { break }
      guard let rows = KeptReply(cached.result)?.rows else { continue }
      let stamp = SessionStamp(
        client: clients[position], sequence: cached.sequence, lowestUnacknowledged: 0)
      released.append((stamp, rows))
    }
  }

  // MARK: Persistence

  /// Marks a session as changed since it was last stored in full. Returns false if it was already
  /// marked.
  mutating func markDirty(at position: Int) -> Bool {
    guard !sessions[position].isDirty else { return false }
    sessions[position].isDirty = true
    return true
  }

  mutating func markClean(at position: Int) { sessions[position].isDirty = false }

  /// Encodes the current batch's changes to a session, and clears the session's record of them.
  mutating func endBatch(at position: Int, encodingInto writer: inout ByteWriter) {
    SessionFormat.encodeChange(sessions[position], into: &writer)
    sessions[position].batchEnded()
  }

  /// Clears the per-batch change tracking. Call `endBatch` for each changed session first.
  mutating func batchEnded() {
    changed.empty()
    evicted.empty()
  }

  /// Planted fault: erases the last-use index of every session.
  mutating func forgetLastUses() {
    for position in ranks.indices {
      sessions[position].use(at: .zero)
      ranks[position] = sessions[position].evictionRank
    }
  }

  /// At startup, applies a change that was recorded after the session was last stored in full.
  /// Returns the session's array index.
  mutating func replay(_ change: SessionChange) throws(WireError) -> Int {
    let position =
      index(of: change.client)
      ?? insert(
        Session(
          client: change.client, lowestUnacknowledged: change.lowestUnacknowledged,
          lastUse: change.lastUse))
    sessions[position].use(at: change.lastUse)
    acknowledge(position, below: change.lowestUnacknowledged)
    for kept in change.results {
      guard kept.sequence >= sessions[position].lowestUnacknowledged,
        sessions[position].cachedResult(kept.sequence) == nil,
        sessions[position].results.count < Limits.resultsPerSession
      else { throw .invalid("session change: inconsistent with the stored session") }
      sessions[position].cache(kept)
      resultCount += 1
    }
    ranks[position] = sessions[position].evictionRank
    sessions[position].batchEnded()
    return position
  }

  /// Inserts a session and returns its array index.
  mutating func insert(_ session: Session) -> Int {
    let position = position(of: session.client)
    clients.insert(session.client, at: position)
    sessions.insert(session, at: position)
    resultCount += session.results.count
    ranks.insert(session.evictionRank, at: position)
    return position
  }
}

internal import KVBase
internal import KVCommand
internal import KVEtcdWire
internal import KVWire

/// The Lock and Election services. Each contender has the key `NAME/LEASE`, and the oldest key
/// wins. etcd's client libraries use the same keys, so both kinds of contenders exclude each other.
struct ElectionCalls {
  private struct Contender {
    let header: ResponseHeader
    let keyspace: KeyspaceID
    let created: Revision
    /// The revision at which a waiting call has written its key.
    var written: Revision
    var hasWon: Bool
  }

  private static let notLeader = EtcdError(.unknown, "election: not leader")

  let call: EtcdCall
  let store: CallerStore

  /// Serves the unary calls. In these, etcd reports two errors without their codes.
  func respond(to request: ProtoMessage) async throws -> [UInt8] {
    do {
      switch call.method {
      case .lock, .campaign: return try await acquire(request)
      case .proclaim, .resign: return try await changeLeaderKey(request)
      case .unlock: return try await unlock(request)
      default: return try await leader(request)
      }
    } catch let error as EtcdError where error == .emptyKey || error == EtcdError(.leaseNotFound) {
      throw EtcdError(.unknown, error.message)
    }
  }

  private func acquire(_ request: ProtoMessage) async throws -> [UInt8] {
    if request.flag(2) { return try await acquire(request, HistoryLeaseID(request.integer(2))) }
    let lease = LeaseCalls.randomID()
    _ = try await store.send(.grant(.init(id: lease, seconds: EtcdLimits.implicitLeaseSeconds)))
    do {
      return try await acquire(request, lease)
    } catch {
      // The caller never learns this lease's ID. If the revocation fails, the lease expires.
      await cleanUp(LeaseCalls(store: store).revocation(of: lease))
      throw error
    }
  }

  private func acquire(_ request: ProtoMessage, _ lease: HistoryLeaseID) async throws -> [UInt8] {
    let name = request.bytes(1)
    let isLock = call.method == .lock
    let key = Bytes(name.array + Array("/\(String(lease.rawValue, radix: 16))".utf8))
    let own = try await join(name, as: key, lease: lease, value: isLock ? nil : request.bytes(3))
    let header = own.hasWon ? own.header : try await wait(in: name, as: key, own)
    return header.response { writer in
      guard !isLock else { return writer.append(2, key) }
      writer.message(2) {
        $0.append(1, name)
        $0.append(2, key)
        $0.append(3, own.created.rawValue)
        $0.append(4, lease.rawValue)
      }
    }
  }

  /// Writes a contender's key. An existing key keeps its place, but takes the `value`. If it has to
  /// wait, it is written in any case, so that an earlier call with the same key cannot remove it.
  private func join(_ name: Bytes, as key: Bytes, lease: HistoryLeaseID, value: Bytes?) async throws
    -> Contender
  {
    let put = RevisionOperation.put(
      key: key, value: value ?? Bytes(), lease: lease, returnsPrevious: false)
    let contenders = RevisionOperation.range(Self.firstKeys(2, in: Self.keys(of: name)))
    while call.isOpen {
      // Two keys show whether there is another contender. Reading them also checks the permission
      // for the wait before the key is written.
      let state = try await transaction(
        if: [Self.created(key, at: 0)], then: [put, contenders],
        else: [.range(RangeQuery(.key(key))), contenders])
      let existing = state.succeeded ? nil : state.records.first
      var own = Contender(
        header: state.header, keyspace: state.keyspace,
        created: existing?.stamp.created ?? state.header.revision, written: state.header.revision,
        hasWon: state.records.allSatisfy { $0.key == key })
      guard let existing else { return own }
      // Observers would see a leader's rewritten key as a new proclamation.
      if !own.hasWon {
        var older: RangeQuery = Self.firstKeys(1, in: Self.keys(of: name))
        older.maximumCreated = own.created.previous
        let found = try await transaction(
          if: [Self.created(key, at: own.created)], then: [.range(older)])
        guard found.succeeded else { continue }
        own.hasWon = found.records.isEmpty
      }
      if own.hasWon, value == nil || value == existing.value { return own }
      // A cancelled call must not take the key from a later call, and then remove it.
      guard call.isOpen else { break }
      let update = try await transaction(
        if: [Self.created(key, at: own.created)],
        then: [.put(key: key, value: value, lease: lease, returnsPrevious: false)])
      own.written = update.header.revision
      // Otherwise, the earlier call has just removed the key.
      if update.succeeded { return own }
    }
    throw EtcdError(.cancelled, server: "request canceled")
  }

  /// Returns once `key` is the oldest one.
  private func wait(in name: Bytes, as key: Bytes, _ own: Contender) async throws -> ResponseHeader
  {
    let all = Self.keys(of: name)
    do {
      while true {
        do {
          try await ContenderQueue.wait(
            in: all, of: own.keyspace, forKeysBefore: own.created, call, store)
          let state = try await transaction(if: [Self.created(key, at: own.created)], then: [])
          guard state.succeeded else { throw EtcdError(.unknown, "mutex: session is expired") }
          return state.header
        } catch let error as EtcdError where error.code == .unavailable || error == .tooManyRequests
        {
          // A waiter keeps its place during an outage.
          guard call.isOpen, !call.caller.requiresLeader else { throw error }
          try await Task.sleep(for: .milliseconds(EtcdLimits.tick.milliseconds))
        }
      }
    } catch {
      // A key that has won stays, because a repeated call with its lease may have reported that.
      // So does a key that such a call has written again. If the removal fails, the key ends with
      // its lease.
      let isOwn = RevisionComparison(.key(key), .modified, .equal, number: own.written.rawValue)
      let hasWon = RevisionComparison(
        .range(all), .created, .greater, number: own.created.previous.rawValue)
      let delete = RevisionOperation.delete(.key(key), returnsPrevious: false)
      let removal = RevisionOperation.transaction([hasWon], then: [], otherwise: [delete])
      await cleanUp(.operation(.transaction([isOwn], then: [removal], otherwise: [])))
      throw error
    }
  }

  /// The call may have failed because the keyspace was dropped, so this must not create it.
  ///
  /// A key that stays blocks the lock, and the request is idempotent, so it is repeated. A caller
  /// that is still there must learn of an outage without that delay.
  private func cleanUp(_ request: HistoryRequest) async {
    let end = ContinuousClock.now + .milliseconds(EtcdLimits.cleanUpTime.milliseconds)
    while ContinuousClock.now < end {
      do {
        _ = try await store.sendIfExists(request, store.options())
        return
      } catch {
        let failure = EtcdError(any: error)
        guard failure == .tooManyRequests || failure.code == .unavailable && !call.isOpen else {
          return
        }
        try? await Task.sleep(for: .milliseconds(EtcdLimits.tick.milliseconds))
      }
    }
  }

  private func unlock(_ request: ProtoMessage) async throws -> [UInt8] {
    let delete = RevisionOperation.delete(try KeySelector(request.bytes(1)), returnsPrevious: false)
    return try await store.send(.operation(delete)).header.response()
  }

  private func changeLeaderKey(_ request: ProtoMessage) async throws -> [UInt8] {
    guard let leader = try request.message(1) else {
      throw EtcdError(.unknown, "\"leader\" field must be provided")
    }
    let key = leader.bytes(2)
    let resigns = call.method == .resign
    let keys = try KeySelector(key)
    let lease = leader.flag(4) ? HistoryLeaseID(leader.integer(4)) : nil
    let change: RevisionOperation =
      resigns
      ? .delete(keys, returnsPrevious: false)
      : .put(key: key, value: request.bytes(2), lease: lease, returnsPrevious: false)
    let state = try await transaction(
      if: [Self.created(key, at: Revision(leader.integer(3)))], then: [change])
    guard state.succeeded || resigns else { throw Self.notLeader }
    return state.header.response()
  }

  private func leader(_ request: ProtoMessage) async throws -> [UInt8] {
    let state = try await transaction(then: [.range(Self.oldest(request.bytes(1)))])
    guard let leader = state.records.first else { throw EtcdError(.unknown, "election: no leader") }
    return state.header.response { $0.append(2, record: leader) }
  }

  /// Runs until the call ends.
  func observe(_ request: ProtoMessage) async throws {
    let query = Self.oldest(request.bytes(1))
    func report(_ leader: RevisionedRecord, at revision: Revision) {
      call.transport.send(
        store.keyspace.header(at: revision).response { $0.append(2, record: leader) })
    }
    while true {
      var state = try await transaction(then: [.range(query)])
      // The leader's value must not stay in memory during the wait.
      var leader = state.records.first?.key.detached()
      if let record = state.records.popLast() { report(record, at: state.header.revision) }
      try await KeyFollower.follow(query.keys.range, after: state.header.revision, call, store) {
        leader = leader ?? $0.record.key.detached()
        guard $0.record.key == leader else { return true }
        if $0.kind == .put { report($0.record, at: $0.revision) }
        return $0.kind == .put
      }
    }
  }

  private static func keys(of name: Bytes) -> KeyRange {
    KeyRange(prefix: Bytes(name.array + [UInt8(ascii: "/")]))
  }

  private static func firstKeys(_ limit: Int64, in range: KeyRange) -> RangeQuery {
    var query = RangeQuery(.range(range), limit: limit)
    query.content = .keysOnly
    query.counts = false
    return query
  }

  private static func oldest(_ name: Bytes) -> RangeQuery {
    var query = RangeQuery(.range(keys(of: name)), limit: 1)
    query.sortField = .created
    query.counts = false
    return query
  }

  private static func created(_ key: Bytes, at revision: Revision) -> RevisionComparison {
    RevisionComparison(.key(key), .created, .equal, number: revision.rawValue)
  }

  /// Returns the records of all ranges in the branch that has run.
  private func transaction(
    if comparisons: [RevisionComparison] = [], then: [RevisionOperation],
    else otherwise: [RevisionOperation] = []
  ) async throws -> (
    header: ResponseHeader, keyspace: KeyspaceID, succeeded: Bool, records: [RevisionedRecord]
  ) {
    let reply = try await store.send(
      .operation(.transaction(comparisons, then: then, otherwise: otherwise)))
    guard case .transaction(let succeeded, let results) = try reply.result() else {
      throw EtcdError.unexpectedReply
    }
    var records: [RevisionedRecord] = []
    for case .range(let page) in results { records += page.records }
    return (reply.header, reply.keyspace, succeeded, records)
  }
}

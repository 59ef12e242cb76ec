internal import KVBase
internal import KVCommand
internal import KVEtcdWire
internal import KVWire

/// The Lock and Election services. Each contender has the key `NAME/LEASE`, and the oldest key
/// wins. etcd's client libraries use the same keys, so both kinds of contenders exclude each other.
struct ElectionCalls {
  let call: EtcdCall
  let store: CallerStore

  /// Serves Lock and Campaign.
  func acquire(_ request: ProtoMessage) async throws -> [UInt8] {
    let (name, isLock) = (request.bytes(1), call.method == .lock)
    var lease = request.integer(2)
    if lease == 0 {
      lease = LeaseCalls.randomID()
      _ = try await store.send(.grant(.init(id: lease, seconds: EtcdLimits.implicitLeaseSeconds)))
    }
    let key = Bytes(name.array + Array("/\(String(lease, radix: 16))".utf8))
    let value = isLock ? Bytes() : request.bytes(3)
    let put = RevisionOperation.put(key: key, value: value, lease: lease, returnsPrevious: false)
    let get = RevisionOperation.range(RangeQuery(.key(key)))
    let differs = RevisionComparison(.key(key), .value, .notEqual, bytes: value)
    let update = RevisionOperation.transaction([differs], then: isLock ? [] : [put], otherwise: [])
    // Reading the leader also checks the permission for the wait before the key is written.
    let joined = try await transaction(
      if: [Self.created(key, at: 0)], then: [put, get, .range(Self.oldest(name))],
      else: [update, get, .range(Self.oldest(name))])
    guard let own = joined.records.first else { throw EtcdError.unexpectedReply }
    let header = joined.records.last?.key == key ? joined.header : try await wait(as: own, in: name)
    return header.response { writer in
      guard !isLock else { return writer.append(2, key) }
      writer.message(2) {
        $0.append(1, name)
        $0.append(2, key)
        $0.append(3, own.stamp.created)
        $0.append(4, lease)
      }
    }
  }

  /// Returns once `own` is the oldest key.
  private func wait(as own: RevisionedRecord, in name: Bytes) async throws -> ResponseHeader {
    var query = Self.oldest(name)
    (query.descending, query.maximumCreated, query.content) = (
      true, own.stamp.created - 1, .keysOnly
    )
    let isQueued = Self.created(own.key, at: own.stamp.created)
    do {
      while true {
        let state = try await transaction(if: [isQueued], then: [.range(query)])
        guard state.succeeded else { throw EtcdError(.unknown, "mutex: session is expired") }
        guard let predecessor = state.records.first else { return state.header }
        let range = KeyRange(key: predecessor.key)
        try await KeyFollower.follow(range, after: state.header.revision, call, store) {
          $0.kind == .put
        }
      }
    } catch {
      // A key that has won stays, because a repeated call with its lease may have reported that.
      // If the removal fails, the key ends with its lease.
      let hasWon = RevisionComparison(query.keys, .created, .greater, number: query.maximumCreated)
      let delete = RevisionOperation.delete(.key(own.key), returnsPrevious: false)
      _ = try? await transaction(
        if: [isQueued], then: [.transaction([hasWon], then: [], otherwise: [delete])])
      throw error
    }
  }

  func unlock(_ request: ProtoMessage) async throws -> [UInt8] {
    let delete = RevisionOperation.delete(try KeySelector(request.bytes(1)), returnsPrevious: false)
    return try await store.send(.operation(delete)).header.response()
  }

  /// Serves Proclaim and Resign.
  func changeLeaderKey(_ request: ProtoMessage) async throws -> [UInt8] {
    guard let leader = try request.message(1) else {
      throw EtcdError(.unknown, "\"leader\" field must be provided")
    }
    let (key, resigns) = (leader.bytes(2), call.method == .resign)
    let keys = try KeySelector(key)
    let lease = leader.flag(4) ? leader.integer(4) : nil
    let change: RevisionOperation =
      resigns
      ? .delete(keys, returnsPrevious: false)
      : .put(key: key, value: request.bytes(2), lease: lease, returnsPrevious: false)
    let state = try await transaction(
      if: [Self.created(key, at: leader.integer(3))], then: [change])
    guard state.succeeded || resigns else { throw EtcdError(.unknown, "election: not leader") }
    return state.header.response()
  }

  func leader(_ request: ProtoMessage) async throws -> [UInt8] {
    let state = try await transaction(then: [.range(Self.oldest(request.bytes(1)))])
    guard let leader = state.records.first else { throw EtcdError(.unknown, "election: no leader") }
    return state.header.response { $0.append(2, record: leader) }
  }

  /// Runs until the call ends.
  func observe(_ request: ProtoMessage) async throws {
    let query = Self.oldest(request.bytes(1))
    func report(_ leader: RevisionedRecord, at revision: Int64) {
      call.transport.send(
        store.keyspace.header(at: revision).response { $0.append(2, record: leader) })
    }
    while true {
      let state = try await transaction(then: [.range(query)])
      if let first = state.records.first { report(first, at: state.header.revision) }
      var leader = state.records.first?.key
      try await KeyFollower.follow(query.keys.range, after: state.header.revision, call, store) {
        leader = leader ?? $0.record.key
        guard $0.record.key == leader else { return true }
        if $0.kind == .put { report($0.record, at: $0.revision) }
        return $0.kind == .put
      }
    }
  }

  private static func oldest(_ name: Bytes) -> RangeQuery {
    var query = RangeQuery(
      .range(KeyRange(prefix: Bytes(name.array + [UInt8(ascii: "/")]))), limit: 1)
    (query.sortField, query.counts) = (.created, false)
    return query
  }

  private static func created(_ key: Bytes, at revision: Int64) -> RevisionComparison {
    RevisionComparison(.key(key), .created, .equal, number: revision)
  }

  /// Returns the records of all ranges in the branch that has run.
  private func transaction(
    if comparisons: [RevisionComparison] = [], then: [RevisionOperation],
    else otherwise: [RevisionOperation] = []
  ) async throws -> (header: ResponseHeader, succeeded: Bool, records: [RevisionedRecord]) {
    let reply = try await store.send(
      .operation(.transaction(comparisons, then: then, otherwise: otherwise)))
    guard case .transaction(let succeeded, let results) = try reply.result() else {
      throw EtcdError.unexpectedReply
    }
    var records: [RevisionedRecord] = []
    for case .range(let page) in results { records += page.records }
    return (reply.header, succeeded, records)
  }
}

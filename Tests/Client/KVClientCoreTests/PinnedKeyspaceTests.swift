import KVBase
import KVCommand
import KVWire
import Testing

@testable import KVClientCore

@Suite struct PinnedKeyspaceTests {
  private let cluster = FakeCluster.withPinnedKeyspace()
  private let options = CallOptions(keyspace: "config")
  private let keys = (10..<30).map { Bytes("k\($0)") }

  @Test func everyKeyGoesToThePinnedPartition() {
    cluster.answerAll { [unowned cluster] _ in cluster.applied(.done) }
    for key in keys { _ = cluster.run(.mutate(key: key, .delete()), options) }
    #expect(Set(cluster.sentRequests.map(\.node)) == [cluster.leaders[6]])
    cluster.received = []
    cluster.answerAll { [unowned cluster, keys] _ in
      let receipt = cluster.receipt(NodeID(1), GroupID(6), .readIndex)
      return .reply(.read(.records(keys.map { _ in nil }), receipt))
    }
    guard case .records = cluster.run(.multiGet(keys: keys), options) else {
      return #expect(Bool(false))
    }
    #expect(cluster.sentRequests.map(\.node) == [cluster.leaders[6]])
  }

  @Test(arguments: [true, false]) func aScanAsksOnlyThePinnedPartition(readsAhead: Bool) {
    let all = (100..<300).map { Bytes("k\($0)") }.filter { cluster.group(of: $0) == GroupID(6) }
    for key in all { cluster.data[key] = Record(version: LogIndex(1), value: "v") }
    var query = ScanQuery(limit: 4)
    var found: [Bytes] = []
    repeat {
      guard case .page(let page)? = cluster.run(.scan(query), options) else { break }
      found += page.records.map(\.key)
      if readsAhead { query.advance(past: .page(page)) } else { query.token = page.next }
    } while query.token != nil
    #expect(found == all && all.count > 8)
    #expect(Set(cluster.sentRequests.map(\.request.group)) == [GroupID(6)])
  }

  /// Refuses requests for the keyspace that the client knows, which has been replaced.
  private func replaceKeyspace(pinnedTo partition: UInt16?, first: FakeCluster.Scripted? = nil) {
    _ = cluster.run(.map)
    cluster.recreateConfig(id: 8, pinnedTo: partition)
    cluster.answerAll { [unowned cluster] request in
      if let first, cluster.sentRequests.count == 1 { return first }
      guard case .mutate(let command, _) = request.body, command.target?.keyspace == KeyspaceID(8)
      else { return .reply(FakeCluster.failure(.unknownKeyspace, code: .notFound)) }
      return cluster.applied(.done)
    }
  }

  /// With the old partition's session header, the write would acknowledge a write that is still in
  /// flight to the new partition.
  @Test func aWriteFollowsItsKeyspaceUnderTheSessionOfTheNewPartition() throws {
    replaceKeyspace(pinnedTo: 1, first: .silence)
    let other = try #require(keys.first { cluster.group(of: $0) == GroupID(2) })
    cluster.call(.mutate(key: other, .delete()))
    guard case .applied = cluster.run(.mutate(key: "k", .delete()), options) else {
      return #expect(Bool(false))
    }
    let first = cluster.sentRequests.first
    let last = cluster.sentRequests.last
    #expect(last?.node == cluster.leaders[2])
    #expect(last?.command?.session.lowestUnacknowledged == first?.command?.session.sequence)
  }

  @Test func aPlannedWriteDoesNotFollowItsKeyspace() {
    replaceKeyspace(pinnedTo: 1)
    var options = options
    options.plannedKeyspace = KeyspaceID(7)
    let failure = cluster.rejection(.mutate(key: "k", .delete()), options)
    #expect(failure?.message == "keyspace 'config' was replaced; retry")
    #expect(cluster.sentRequests.map { $0.command?.target?.keyspace } == [KeyspaceID(7)])
  }

  @Test func aWriteInDoubtIsNotRepeatedInTheNewKeyspace() {
    replaceKeyspace(pinnedTo: 1, first: .disconnect)
    guard case .unknown = cluster.run(.mutate(key: "k", .add(delta: 1)), options) else {
      return #expect(Bool(false))
    }
    #expect(cluster.sentRequests.allSatisfy { $0.command?.target?.keyspace == KeyspaceID(7) })
  }

  /// The new keyspace is hashed, so the work must be divided again.
  @Test(arguments: [true, false]) func aScanOrMultiGetStartsOverInTheNewKeyspace(isScan: Bool) {
    _ = cluster.run(.map)
    cluster.recreateConfig(id: 8, pinnedTo: nil)
    cluster.answerAll { [unowned cluster] request in
      guard case .read(let read) = request.body, read.keyspace == KeyspaceID(8) else {
        return .reply(FakeCluster.failure(.unknownKeyspace, code: .notFound))
      }
      var result = ReadResult.page([], more: false)
      if case .multiGet(_, let keys) = read {
        result = .records(keys.map { Record(version: LogIndex(1), value: $0) })
      }
      return .reply(.read(result, cluster.receipt(NodeID(1), request.group ?? .meta, .stale)))
    }
    switch cluster.run(isScan ? .scan(ScanQuery()) : .multiGet(keys: keys), options) {
    case .page(let page): #expect(isScan && page.next == nil)
    case .records(let records, _): #expect(records.map { $0?.value } == keys)
    case let other: Issue.record("\(String(describing: other))")
    }
    #expect(cluster.core.callsInProgress == 0)
  }

  @Test func aLaterPageDoesNotFollowItsKeyspace() {
    replaceKeyspace(pinnedTo: nil)
    var query = ScanQuery()
    query.token = PageToken(keyspace: KeyspaceID(7), query: query, lastKey: "k").encoded()
    #expect(cluster.rejection(.scan(query), options)?.message == "keyspace 'config' was dropped")
    #expect(cluster.core.callsInProgress == 0)
  }
}

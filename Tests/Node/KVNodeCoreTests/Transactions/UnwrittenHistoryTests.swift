import KVBase
import KVCommand
import KVNodeContract
import KVState
import KVWire
import Testing

@testable import KVNodeCore

/// A backup or a copy may have a history keyspace in its cluster map, but not yet in its partition.
/// The discarded history has then used the revisions that follow the keyspace's first one.
@Suite struct UnwrittenHistoryTests {
  private let cluster: TestCluster
  private let attempt: Epoch
  private var keyspace = KeyspaceDescriptor(id: KeyspaceID(2), name: "h", mode: .cp)
  private let restoredAt: UInt64 = 1_800_000_000_000_000

  init() throws {
    cluster = try TestCluster(nodes: 1, partitions: 1)
    try cluster.run(milliseconds: 1_500)
    attempt = cluster.nodes[0].core.map.epoch
    keyspace.pinnedPartition = PartitionID(0)
    keyspace.history = HistorySettings(retentionSeconds: 0)
  }

  private func send(_ steps: RestoreEntry.Step...) throws {
    for step in steps {
      let entry = RestoreEntry(attempt, step)
      let group = entry.partitionStage == nil ? GroupID.meta : GroupID(1)
      let reply = try cluster.ask(0, Request(.restore(.entry(entry)), group: group), timeout: 100)
      try #require(reply?.commandResult != nil, "\(step)")
      try cluster.run(milliseconds: 200)
    }
  }

  private func create(_ name: String) throws {
    let create = cluster.mutation(.meta(.createHistoryKeyspace(name: name, retentionSeconds: 0)))
    try #require(try cluster.ask(0, create)?.commandResult != nil)
  }

  private func put(into id: KeyspaceID) throws -> HistoryReply {
    let put = RevisionOperation.put(key: "k", value: "v", lease: 0, returnsPrevious: false)
    let request = cluster.mutation(.history(id, .operation(put)))
    guard case .history(let reply)? = try cluster.ask(0, request, timeout: 100)?.commandResult
    else { throw WireError.invalid("the put has failed") }
    return reply
  }

  private func expectRaisedRevision() throws {
    let reply = try put(into: keyspace.id)
    #expect(reply.floor == HistorySettings.revision(atMicroseconds: restoredAt))
    #expect(reply.revision == reply.floor + 1)
  }

  @Test func aRestoreOfTheClusterRaisesItsRevision() throws {
    let keyspaces = cluster.nodes[0].core.map.keyspaces + [keyspace]
    let activation = RestoreEntry.Activation(
      versionBase: restoredAt, logTimeMilliseconds: 1, elapsedMilliseconds: 0, dropped: [])
    try send(
      .start(backup: 9, versionBase: restoredAt), .lock,
      .install(keyspaces, dropped: [], next: KeyspaceID(3)), .resume, .activate(activation), .finish
    )
    try expectRaisedRevision()
  }

  @Test func aRestoreOfTheKeyspaceRaisesItsRevision() throws {
    let id = keyspace.id
    try send(.stage(keyspace), .open(id), .seal(id, version: restoredAt), .publish(id))
    try expectRaisedRevision()
  }

  @Test func aStartFromACopyRaisesItsRevisionButNotThatOfALaterKeyspace() throws {
    try create("h")
    let state = try #require(try cluster.nodes[0].machines.stateSnapshot(of: GroupID(1)))
    try #require(try state.records().isEmpty)
    try cluster.restart(0) { $0.versionFloor = restoredAt }
    try cluster.run(milliseconds: 1_500)
    try expectRaisedRevision()

    try create("later")
    let later = try #require(cluster.nodes[0].core.map.keyspace(named: "later"))
    let first = try #require(later.history?.firstRevision)
    try #require(first < HistorySettings.revision(atMicroseconds: restoredAt))
    #expect(try put(into: later.id).revision == first + 1)
  }
}

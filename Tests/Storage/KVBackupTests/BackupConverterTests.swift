import KVBackup
import KVBase
import KVCommand
import KVLeaderless
import KVState
import Testing

/// The rows of keyspace 2 in a backup of two partitions, whose elapsed times are 1,000 and 50,000.
@Suite struct BackupConverterTests {
  private let old = KeyspaceID(2)
  private let new = KeyspaceID(9)

  private func converter(elapsed: [UInt64], version: LogIndex? = nil) -> BackupConverter {
    let set = ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))])
    let map = ClusterMap(forming: 1, members: [], replicaSets: [set, set, set], defaultMode: .cp)
    var manifest = BackupManifest(createdMilliseconds: 1, map: map)
    manifest.partitions[0].cp.elapsedMilliseconds = 1_000
    manifest.partitions[1].cp.elapsedMilliseconds = 50_000
    let keyspace = KeyspaceDescriptor(id: new, name: "k", mode: .cp)
    return BackupConverter(manifest, keyspaces: [old: keyspace], elapsed: elapsed, version: version)
  }

  private func page(_ rows: BackupPage.Row...) -> BackupPage {
    var page = BackupPage()
    for row in rows { page.append(row) }
    return page
  }

  private func row(_ keyspace: KeyspaceID, deadline: ExpiryDeadline = 0, lease: UInt64 = 0)
    -> BackupPage.Row
  {
    var record = Record(version: LogIndex(5), value: "v")
    record.deadline = deadline
    record.lease = lease
    return BackupPage.Row(keyspace, "key", record)
  }

  @Test func aDeadlineKeepsItsRemainingTime() throws {
    var converter = converter(elapsed: [7_000])
    let longest = TransactionLimits.timeToLive.upperBound
    let absolute = ExpiryDeadline(wallMilliseconds: 51_000)
    let rows = page(
      row(old, deadline: 51_000), row(old, deadline: 10),
      row(old, deadline: ExpiryDeadline(longest)), row(old, deadline: absolute))
    let deadlines = try [0, 1].map { (source: UInt16) in
      try converter.convert(rows, of: PartitionID(source), .cp)
        .map { try RecordFormat.decode($0.row.value).deadline.rawValue }
    }
    #expect(
      deadlines == [
        [57_000, 6_010, longest + 6_000, absolute.rawValue],
        [8_000, 1, longest - 43_000, absolute.rawValue],
      ])
  }

  @Test func onlyALeasedRecordKeepsItsVersion() throws {
    var converter = converter(elapsed: [0, 0], version: LogIndex(99))
    let rows = page(row(.default), row(old), row(old, lease: 5))
    let converted = try converter.convert(rows, of: PartitionID(0), .cp).map(\.row)
    #expect(converted.map(\.keyspace) == [new, new])
    #expect(try converted.map { try RecordFormat.decode($0.value).version.rawValue } == [99, 5])
  }

  @Test func newSiblingsSupersedeThoseOfAnEarlierAttempt() throws {
    let replica = ReplicaID(node: NodeID(1))
    let live = [1, 2].map {
      VersionedValue(Version(time: HybridTime($0), replica: replica), Bytes("v\($0)"))
    }
    var writer = ByteWriter()
    APRecord(.siblings, live: live, seen: SeenVersions(live.map(\.version))).encode(into: &writer)
    let rows = page(BackupPage.Row(keyspace: new, key: "key", value: writer.take()))
    let (first, latest) = try rows.withVersions(after: HybridTime(100))
    let second = try rows.withVersions(after: latest).0
    let records = try [first, second].map { try APRecord(decoding: $0.rows[0].value) }
    let merged = records[0].merged(with: records[1], stableTime: .zero, otherStableTime: .zero)
    #expect(merged.live.map(\.value) == ["v1", "v2"])
    #expect(merged.live.map(\.version.time.rawValue) == [103, 104])
  }
}

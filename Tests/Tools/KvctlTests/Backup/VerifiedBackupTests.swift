import Foundation
import KVBackup
import KVBase
import KVClient
import KVCommand
import KVFiles
import KVLeaderless
import KVSaga
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVBackupClient
@testable import KVRestore

/// The pass over a backup that precedes a restore.
@Suite(.ownProcess) struct VerifiedBackupTests {
  private let partition = PartitionID(0)

  /// Writes a backup of one partition with these cp rows, in which keyspace 2 was dropped.
  private func withBackup(_ rows: [BackupPage.Row], _ body: (VerifiedBackup) throws -> Void) throws
  {
    let temporary = try TemporaryDirectory()
    let path = temporary.path
    let set = ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))])
    var map = ClusterMap(forming: 1, members: [], replicaSets: [set, set], defaultMode: .cp)
    map.dropped = [KeyspaceID(2)]
    var manifest = BackupManifest(createdMilliseconds: 1, map: map)
    manifest.partitions[0].cp.version = .second
    manifest.partitions[0].cp.index = LogIndex(50)
    manifest.partitions[0].cp.versionBase = 1_000
    let directory = try PosixDirectory(path)
    var cp = try BackupFileWriter(partition, .cp, in: directory)
    var ap = try BackupFileWriter(partition, .ap, in: directory)
    for row in rows { try cp.append(row) }
    manifest.partitions[0].cpFile = try cp.finish()
    manifest.partitions[0].apFile = try ap.finish()
    try manifest.write(in: directory)
    // Release the directory's lock.
    _ = consume directory
    try body(VerifiedBackup(BackupSource.opening(directory: path)))
  }

  private func row(_ keyspace: KeyspaceID, _ encode: (inout ByteWriter) -> Void = { _ in })
    -> BackupPage.Row
  {
    var writer = ByteWriter()
    RecordFormat.appendHeader(version: LogIndex(7), to: &writer)
    encode(&writer)
    return BackupPage.Row(keyspace: keyspace, key: "k", value: writer.take())
  }

  @Test func findsReservedVersionsAndOmitsDroppedKeyspaces() throws {
    var step = SagaOperation(KeyspaceID(3), "cart", .put(value: "v"), role: .retriable)
    step.isAP = true
    var saga = SagaRecord(
      SagaID(createdMilliseconds: 1, name: "k"), digest: 1, [step],
      run: SagaRun(coordinator: GroupID(1), index: LogIndex(6)), milliseconds: 1)
    let reserved = Version(time: HybridTime(900), replica: ReplicaID(node: NodeID(1)))
    saga.handleVersion(0, reserved)
    try withBackup([row(.default), row(KeyspaceID(2)), row(.sagas, saga.encode)]) { backup in
      #expect(backup.reservations.map(\.version) == [reserved])
      #expect(backup.clock == reserved.time && backup.highestVersion == 1_050)
      var pages = try backup.pages(of: partition, .cp)
      #expect(try pages.next()?.rows.map(\.keyspace) == [.default, .sagas])
    }
  }

  @Test func progressToleratesHugeCounts() throws {
    try withBackup([]) { backup in
      var manifest = backup.manifest
      manifest.partitions[0].cpFile.bytes = .max
      try manifest.write(in: PosixDirectory(backup.source.name))
      #expect(throws: StorageError.self) {
        try VerifiedBackup(BackupSource.opening(directory: backup.source.name))
      }
    }
  }

  @Test func errorsGiveOnlyAdviceThatApplies() {
    #expect(OperatorError.restoreRefused(.notEmpty).clientError.message.contains("earlier restore"))
    let refusal = Failure(
      .resourceExhausted, .malformed, notStarted: true, "disk full on node 1", cause: .diskFull)
    let full = OperatorError(interruptedBy: refusal.advising(.freeSpace))
    #expect(
      full.clientError.message
        == "restore interrupted (disk full on node 1); add disk space, and run the restore again")
  }

  @Test func refusesAnInvalidRowWhoseChecksumMatches() throws {
    let error = #expect(throws: StorageError.self) { try withBackup([row(.sagas)]) { _ in } }
    #expect(error.map { "\($0)".contains("invalid row") } == true)
  }
}

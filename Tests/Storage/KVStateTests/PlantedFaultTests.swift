import Foundation
import KVBase
import KVCommand
import KVRocks
import KVState
import TestSupport
import Testing

/// The planted faults in client sessions and the store have the documented effect.
@Suite(.enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests {
  /// Applies one put per element, as the client's first command, with room for two sessions.
  private func results(
    _ fault: StateFault?, _ puts: [(clientCreated: UInt64, key: Bytes)]
  ) throws -> [CommandResult] {
    let machines = StateMachines(
      store: MemoryState(), limits: ReplicaLimits { $0.sessionsPerGroup = 2 })
    var log = StateTestLog(GroupID(1))
    try machines.createGroup(log.group)
    return try FaultPlanting.with(fault: fault) {
      try puts.map { created, key in
        let client = ClientID(createdMilliseconds: created, random: 1)
        let stamp = SessionStamp(client: client, sequence: 1, lowestUnacknowledged: 1)
        let put = CommandBody.mutate(keyspace: .default, key: key, .put(value: "v"))
        return try machines.apply(put, stamp, to: &log)
      }
    }
  }

  @Test func anEvictionWithoutACutoffExecutesARetry() throws {
    let puts: [(UInt64, Bytes)] = [(900, "k"), (901, "k"), (902, "k"), (900, "k")]
    #expect(try results(nil, puts)[3] == .sessionExpired(renewAt: 1_000))
    #expect(try results(.evictedWithoutFloor, puts)[3] == .written(version: LogIndex(4)))
  }

  @Test func theStepsOfAHistoryEntryGoWrong() throws {
    let tests = HistoryStepTests()
    let outcomes = try [
      FaultPlanting.with(fault: HistoryStepFault.restartSplitsRevision) {
        try tests.matchesOneStep(.expiry)
      },
      FaultPlanting.with(fault: HistoryStepFault.laterWritesDropped) {
        try tests.matchesOneStep(.transaction)
      },
      FaultPlanting.with(fault: HistoryStepFault.laterPrefixesUnchecked, tests.refusesForeignKeys),
      FaultPlanting.with(fault: HistoryStepFault.allowanceIgnored) {
        try tests.stepsOfExpiries(allowance: 0).count > 1
      },
      FaultPlanting.with(fault: HistoryStepFault.revocationDivided, tests.revokesAllOrNothing),
    ]
    #expect(outcomes == [false, false, false, false, false])
  }

  @Test func anIgnoredFingerprintReturnsAnotherCommandsResult() throws {
    let puts: [(UInt64, Bytes)] = [(900, "a"), (900, "b")]
    #expect(try results(nil, puts)[1] == .sequenceReused)
    #expect(try results(.fingerprintIgnored, puts)[1] == .written(version: LogIndex(1)))
  }

  @Test(arguments: [StateFault.recordCacheStale, .flushSkipsDeferred])
  func aFaultInFrontOfRocksDBChangesAResult(_ fault: StateFault) throws {
    var comparison = try StoreComparison(seed: 1)
    let step = try FaultPlanting.with(fault: fault) { try comparison.firstDifference(steps: 5_000) }
    #expect(step != nil)
  }

  @Test(arguments: [RecordCacheFault.viewSeesCachedWrite, .deletedRangeStaysCached])
  func aFaultyRecordCacheReturnsWrongValues(fault: RecordCacheFault) throws {
    var comparison = try StoreComparison(seed: 1)
    let step = try FaultPlanting.with(fault: fault) {
      try comparison.firstDifference(steps: 5_000)
    }
    #expect(step != nil)
  }

  @Test(arguments: [nil, TombstoneFault.oldTombstonesIgnored])
  func aScanAfterARestartShowsDeletedRows(fault: TombstoneFault?) throws {
    let directory = try TemporaryDirectory()
    do {
      let store = try RocksStore(path: directory.url.path)
      try store.put("b", "1")
      try store.flush()
      try store.write { $0.deleteRange(from: "a", to: "c") }
      try store.flush()
    }
    let rows = try FaultPlanting.with(fault: fault) {
      try RocksStore(path: directory.url.path).makeView().all().count
    }
    #expect(rows == (fault == nil ? 0 : 1))
  }

  @Test func aSnapshotWithoutSessionsExecutesARetry() throws {
    #expect(
      try !FaultPlanting.with(
        fault: StateFault.forgetSessionsInSnapshot, retryCountsOnceAfterInstall))
  }
}

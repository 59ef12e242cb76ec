import KVBase
import KVLeaderless
import TestSupport
import Testing

@Suite struct RecordMergeTests {
  /// The visible values of a replica or a read equal a naive merge of all updates that it knows,
  /// despite trimming. A deleted value therefore never returns, and no other value is lost.
  @Test(arguments: [ConflictPolicy.lastWriteWins, .siblings])
  func recordsShowTheNaiveMergeOfAllKnownUpdates(_ policy: ConflictPolicy) {
    var rounds = 0
    for seed in UInt64(1)...500 {
      var history = RecordHistory(policy, seed: seed)
      history.run(steps: 120)
      #expect(history.problems == [], "seed \(seed)")
      rounds += history.rounds
    }
    #expect(rounds > 80)
  }

  @Test(arguments: [ConflictPolicy.lastWriteWins, .siblings])
  func mergingIsCommutativeAssociativeAndIdempotent(_ policy: ConflictPolicy) {
    for seed in Effort.sample(40, of: UInt64(1)...200) {
      var history = RecordHistory(policy, seed: seed)
      history.run(steps: 100)
      var random = SeededRandom(seed: seed)
      func any() -> RecordHistory.Holding {
        history.snapshots[Int(random.below(UInt64(history.snapshots.count)))]
      }
      for _ in 0..<40 {
        let a = any()
        let b = any()
        let c = any()
        let ab = RecordHistory.merged(a, b)
        #expect(ab.record == RecordHistory.merged(b, a).record, "seed \(seed)")
        expectEqual(
          RecordHistory.merged(ab, c), RecordHistory.merged(a, RecordHistory.merged(b, c)), seed)
        expectEqual(RecordHistory.merged(ab, b), ab, seed)
        #expect(RecordHistory.merged(a, a).record == a.record, "seed \(seed)")
        // A replica that follows the protocol never appears to have lost a value, however old its
        // record is.
        #expect(
          a.record.lost(
            by: b.record, stableTime: a.stableTime, otherStableTime: b.stableTime,
            purge: .init(impliedBy: a.stableTime)
          ).isEmpty, "seed \(seed)")
      }
    }
  }

  private func expectEqual(
    _ a: RecordHistory.Holding, _ b: RecordHistory.Holding, _ seed: UInt64
  ) {
    #expect(
      a.record.isEqual(to: b.record, stableTime: a.stableTime, otherStableTime: b.stableTime),
      "seed \(seed): \(a) and \(b)")
  }

  // MARK: Cases

  private func version(_ time: UInt64, _ replica: UInt64 = 1) -> Version {
    Version(time: HybridTime(time), replica: ReplicaID(rawValue: replica))
  }

  /// A replica with the higher stable time still learns from the other record that its value was
  /// superseded.
  @Test func anAdmittedRecordStillSupersedes() {
    let old = VersionedValue(version(15), "old")
    let new = VersionedValue(version(30, 2), "new")
    let mine = APRecord(.siblings, live: [old])
    var seen = SeenVersions([old.version])
    seen.formUnion(SeenVersions(new.version.replica, after: HybridTime(5), through: HybridTime(30)))
    let theirs = APRecord(.siblings, live: [new], seen: seen)
    let admitted = mine.admitted(of: theirs, stableTime: HybridTime(20))
    let merged = mine.merged(
      with: admitted, stableTime: HybridTime(20), otherStableTime: HybridTime(5))
    #expect(merged.live == [new])
  }

  @Test func aValueDeletedBelowTheStableTimeIsNotAdmitted() {
    let deleted = VersionedValue(version(10), "deleted")
    for policy in [ConflictPolicy.lastWriteWins, .siblings] {
      let mine = APRecord(policy)
      let theirs = APRecord(policy, live: [deleted])
      let stableTime = HybridTime(20)
      #expect(mine.admitted(of: theirs, stableTime: stableTime).live.isEmpty)
      #expect(
        mine.merged(with: theirs, stableTime: stableTime, otherStableTime: .zero).live.isEmpty)
      #expect(
        theirs.merged(with: mine, stableTime: .zero, otherStableTime: stableTime).live.isEmpty)
    }
  }

  /// Replicas with the same stable time agree up to that time. A replica that lacks such a value
  /// has lost it, and its stable time must not delete the value everywhere.
  @Test func aLostValueIsNotMistakenForADeletion() {
    let old = VersionedValue(version(10), "old")
    let later = VersionedValue(version(30, 2), "later")
    let stableTime = HybridTime(20)
    for policy in [ConflictPolicy.lastWriteWins, .siblings] {
      let whole = APRecord(policy, live: [old])
      let nothing = APRecord(policy)
      #expect(
        whole.lost(
          by: nothing, stableTime: stableTime, otherStableTime: stableTime,
          purge: .init(impliedBy: stableTime))
          == [old.version])
      #expect(
        nothing.lost(
          by: whole, stableTime: stableTime, otherStableTime: stableTime,
          purge: .init(impliedBy: stableTime)
        )
        .isEmpty)
      #expect(
        whole.merged(with: nothing, stableTime: stableTime, otherStableTime: stableTime) == whole)
      #expect(
        nothing.merged(with: whole, stableTime: stableTime, otherStableTime: stableTime) == whole)
      // A replica with a lower stable time may not have learned of the deletion yet.
      let behind = HybridTime(15)
      #expect(
        whole.lost(
          by: nothing, stableTime: behind, otherStableTime: stableTime,
          purge: .init(impliedBy: behind)
        )
        .isEmpty)
      #expect(
        whole.merged(with: nothing, stableTime: behind, otherStableTime: stableTime).live.isEmpty)
      // The later write may have superseded the value.
      var replaced = APRecord(policy, live: [later])
      if policy == .siblings { replaced.seen = SeenVersions([later.version]) }
      #expect(
        whole.lost(
          by: replaced, stableTime: stableTime, otherStableTime: stableTime,
          purge: .init(impliedBy: stableTime)
        )
        .isEmpty)
      #expect(
        whole.merged(with: replaced, stableTime: stableTime, otherStableTime: stableTime)
          == replaced)
    }
    // The replica that lost the value knows no write that the other replica lacks.
    let seen = SeenVersions([later.version])
    let whole = APRecord(.siblings, live: [old, later], seen: seen)
    for other in [APRecord(.siblings), APRecord(.siblings, live: [later], seen: seen)] {
      #expect(
        whole.lost(
          by: other, stableTime: stableTime, otherStableTime: stableTime,
          purge: .init(impliedBy: stableTime)) == [
            old.version
          ])
      #expect(
        other.merged(with: whole, stableTime: stableTime, otherStableTime: stableTime) == whole)
    }
    // The write that deleted `later` on that replica may have superseded `old` too.
    let deleted = APRecord(.siblings, seen: SeenVersions([later.version, version(31, 2)]))
    #expect(
      whole.lost(
        by: deleted, stableTime: stableTime, otherStableTime: stableTime,
        purge: .init(impliedBy: stableTime)
      )
      .isEmpty)
  }

  /// Each side's stable time would delete the other's value, and nothing would be left.
  @Test func recordsWhoseStableTimesCoverEachOthersValuesLoseNothing() {
    let first = VersionedValue(version(10), "first")
    let second = VersionedValue(version(15, 2), "second")
    let stableTime = HybridTime(20)
    for policy in [ConflictPolicy.lastWriteWins, .siblings] {
      let one = APRecord(policy, live: [first])
      let other = APRecord(policy, live: [second])
      #expect(
        one.lost(
          by: other, stableTime: stableTime, otherStableTime: stableTime,
          purge: .init(impliedBy: stableTime)) == [
            first.version
          ])
      #expect(
        one.lost(
          by: one, stableTime: stableTime, otherStableTime: stableTime,
          purge: .init(impliedBy: stableTime)
        ).isEmpty)
      let merged = one.merged(with: other, stableTime: stableTime, otherStableTime: stableTime)
      #expect(merged.live == (policy == .siblings ? [first, second] : [second]))
      #expect(
        merged == other.merged(with: one, stableTime: stableTime, otherStableTime: stableTime))
    }
  }
}

import KVBase
import KVLeaderless
import Testing

@Suite struct AssignedVersionsTests {
  private func name(_ number: UInt64) -> KeyName {
    KeyName(KeyspaceID(UInt32(number % 3)), Bytes("key \(number / 3)"))
  }

  /// An update claims no earlier version of its key, because the client may not have seen that
  /// version.
  @Test func aClaimStartsNoEarlierThanTheLastVersionOfItsKey() {
    for (seed, keys) in [(1, 10), (2, 4000), (3, 60_000)] as [(UInt64, UInt64)] {
      var random = SeededRandom(seed: seed)
      var all: [KeyName: HybridTime] = [:]
      var time = HybridTime(1000)
      var stable = HybridTime.zero
      var start = time
      var given = AssignedVersions(since: start)
      var exact = 0
      var wrong: [String] = []
      for _ in 0..<30_000 {
        time = HybridTime(time.rawValue + 1 + random.below(3))
        if random.chance(1, in: 20_000) {
          // After a restart, all earlier versions are at or below the initial clock.
          start = time
          given = AssignedVersions(since: start)
          time = time.next
        }
        if random.chance(1, in: 1000) { stable = HybridTime(time.rawValue - random.below(500) - 1) }
        // Half of the writes go to a few hot keys.
        let name = self.name(random.below(random.chance(1, in: 2) ? 10 : keys))
        let after = given.recordAssignment(name, time, stable: stable)
        let least = max(all[name] ?? .zero, stable)
        if after < least || after >= time { wrong.append("\(name): \(after), not \(least)") }
        if after == max(least, start) { exact += 1 }
        all[name] = time
      }
      #expect(wrong == [])
      // With few keys, the table forgets nothing, so every claim is as wide as possible.
      #expect(
        exact == 30_000 || keys > UInt64(LeaderlessLimits.assignedVersions) / 2 && exact > 15_000)
    }
  }

  /// Recently written keys are remembered, however many other keys there were.
  @Test func frequentlyWrittenKeysAreNotForgotten() {
    var given = AssignedVersions(since: .zero)
    var last = HybridTime.zero
    for time in UInt64(1)...30_000 {
      let isHot = time % 1000 == 0
      let after = given.recordAssignment(name(isHot ? 0 : time), HybridTime(time), stable: .zero)
      if isHot {
        #expect(after == last)
        last = HybridTime(time)
      }
    }
  }
}

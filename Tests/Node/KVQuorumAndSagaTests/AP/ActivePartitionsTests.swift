import KVBase
import Testing

@testable import KVAPEngine

@Suite struct ActivePartitionsTests {
  private func members(_ set: PartitionSet) -> [Int] {
    Array(sequence(first: -1) { set.first(after: $0) }.dropFirst())
  }

  @Test func aPartitionSetAgreesWithASet() {
    var random = SeededRandom(seed: 1)
    var set = PartitionSet()
    var model = Set<Int>()
    for _ in 0..<1000 {
      let at = Int(random.below(200))
      if random.below(3) == 0 {
        let isNew = set.insert(at)
        #expect(isNew == model.insert(at).inserted)
      } else {
        set.remove(at)
        model.remove(at)
      }
      #expect(members(set) == model.sorted() && set.isEmpty == model.isEmpty)
      #expect(set.contains(at) == model.contains(at))
    }
  }

  @Test func aSleepingPartitionWakesForAnInputAConnectionAMapAndEverySecond() {
    var active = ActivePartitions()
    func woken(at milliseconds: UInt64, connected: UInt64 = 0) -> [Int] {
      active.tick(
        count: 2, lastConnected: Instant(nanoseconds: connected),
        now: .zero + .milliseconds(milliseconds))
      defer { active.awake = PartitionSet() }
      return members(active.awake)
    }
    #expect(woken(at: 0) == [0, 1])
    #expect(woken(at: 999) == [])
    #expect(woken(at: 1000) == [0, 1])
    active.touch(1)
    #expect(woken(at: 1010) == [1])
    active.wakeAll()
    #expect(woken(at: 1020) == [0, 1])
    #expect(woken(at: 1030, connected: 1) == [0, 1])
    #expect(woken(at: 1040, connected: 1) == [])
  }

  @Test func blockedPartitionsTakeTurnsAtTheFront() {
    var active = ActivePartitions()
    for at in [3, 70] { active.waiting.insert(at) }
    for expected in [[70, 3, 5], [3, 70, 5]] {
      active.touch(5)
      active.rotateWaiting()
      #expect(active.dirty == expected)
      active.finishTurn()
    }
  }

  @Test func aReplicaListAgreesWithAnArrayBeyondItsInlineElements() {
    let replicas = (0...6).map { ReplicaID(rawValue: $0) }
    var list = ReplicaList()
    var model = [ReplicaID]()
    for (step, replica) in replicas.reversed().enumerated() {
      if step.isMultiple(of: 2) {
        list.prepend(replica)
        model.insert(replica, at: 0)
      } else {
        list.append(replica)
        model.append(replica)
      }
      #expect(Array(list) == model)
      #expect(replicas.allSatisfy { list.contains($0) == model.contains($0) })
    }
  }
}

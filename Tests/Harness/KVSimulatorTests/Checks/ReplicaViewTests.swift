import Testing

@testable import KVSimulator

@Suite struct ReplicaViewTests {
  @Test func aRemovedReplicaMayStillApplyDurableEntriesInOrder() {
    var view = ReplicaView()
    for hash in 1...4 as ClosedRange<UInt64> {
      view.append(EntryFingerprint(term: 1, hash: hash))
      view.awaits(hash)
    }
    view.persisted(3)
    view.appliedIndex = 1
    view.remove()
    var skipping = view
    let allowed =
      [2, 3, 4].map { view.appliesAfterRemoval($0) } + [skipping.appliesAfterRemoval(3)]
    #expect(allowed == [true, true, false, false])
  }
}

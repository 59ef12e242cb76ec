import KVBase
import KVCommand
import KVLeaderless
import KVNodeContract
import KVWire
import Testing

@testable import KVAPEngine
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Each rule of held writes has a fixed schedule, which returns whether the rule held.
@Suite struct HolderRuleTests {
  struct Rule: Sendable, CustomTestStringConvertible {
    let faults: [HolderFault]
    let holds: @Sendable () throws -> Bool

    var testDescription: String { faults[0].name }
  }

  static let rules = [
    Rule(
      faults: [.marksIgnored, .unheardHolderSkipped, .deliveryGetsNewVersion],
      holds: longIsolation),
    Rule(faults: [.markOfPredecessor], holds: newListingHasNoMark),
    Rule(faults: [.markAboveUnsynced, .acknowledgedUnsynced], holds: stalledHolder),
    Rule(faults: [.markBeforeRemoval, .deliveryUnsynced], holds: stalledDelivery),
    Rule(faults: [.markAboveCeiling], holds: markSurvivesCrash),
    Rule(faults: [.noHandshake, .handshakeWithoutClocks], holds: handshake),
    Rule(faults: [.handshakeUnflushedMap], holds: confirmationIsDurable),
    Rule(faults: [.deliveryIgnoresFence, .lateWriteDropped], holds: lateWrite),
    Rule(faults: [.claimCoversEarlier], holds: siblings),
    Rule(faults: [.unlistedWithoutClosing], holds: closing),
    Rule(faults: [.copyFencesHeldWrites, .repairWithoutExchange], holds: moveWithoutHolder),
  ]

  @Test(arguments: rules) func theRuleHolds(_ rule: Rule) throws { #expect(try rule.holds()) }

  @Test(.enabled(if: FaultPlanting.isAvailable), arguments: rules.flatMap(\.faults))
  func aPlantedFaultBreaksItsRule(_ fault: HolderFault) throws {
    let rule = try #require(Self.rules.first { $0.faults.contains(fault) })
    #expect(try !FaultPlanting.with(fault: fault, rule.holds))
  }

  /// Both sides crash, and the majority overwrites one key and deletes another.
  static func longIsolation() throws -> Bool {
    let test = try SloppyCluster()
    try test.isolate(test.holder)
    let keys: [Bytes] = ["kept", "deleted", "overwritten"]
    for key in keys { #expect(try test.store(key, "held").isHeld) }
    for node in [test.holder, test.replica] { try test.cluster.restart(node, losingPower: true) }
    try test.run(seconds: 3)
    try test.store("later", "held")
    try test.store("deleted", nil, at: test.replica)
    try test.store("overwritten", "new", at: test.replica)
    try test.run(seconds: 6)
    #expect(test.report?.writes == 4)
    try test.heal()
    try test.run(seconds: 6)
    return try (keys + ["later"]).map { try test.values($0) } == [["held"], [], ["new"], ["held"]]
      && test.report?.bytes == 0 && test.tombstones == 0
  }

  static func newListingHasNoMark() -> Bool {
    var marks = HolderMarks()
    var map = ClusterMap.empty
    return [Epoch(5), Epoch(9)].map { epoch -> HybridTime? in
      map.holders = [HolderListing(node: NodeID(1), epoch: epoch)]
      marks.update(map)
      marks.record(HybridTime(100), of: NodeID(1), listing: Epoch(5))
      return marks.bound
    } == [HybridTime(100), HybridTime.zero]
  }

  static func stalledHolder() throws -> Bool {
    let test = try SloppyCluster()
    try test.store("first", "v")
    let holder = test.cluster.nodes[test.holder]
    holder.isDiskStuck = true
    let reply = try test.write("k", "v", timeout: 300)
    let mark = try test.mark()
    try holder.releaseDisk(test.cluster.now)
    try test.cluster.deliver()
    let stored = try #require(test.found("k").values.first)
    return reply == nil && mark < stored.version.time
  }

  /// The replica's disk stalls during the delivery, and then the holder's during the removal.
  static func stalledDelivery() throws -> Bool {
    let test = try SloppyCluster(APSettings(isPeriodic: true, isSloppy: true))
    let nodes = test.cluster.nodes
    nodes[test.replica].isDiskStuck = true
    let receipt = try test.store("k", "v")
    nodes[test.holder].isDiskStuck = true
    try nodes[test.replica].releaseDisk(test.cluster.now)
    try test.cluster.deliver()
    let before = try test.mark()
    try nodes[test.holder].releaseDisk(test.cluster.now)
    #expect(try test.mark() >= receipt.version.time)
    return receipt.isHeld && before < receipt.version.time
  }

  static func markSurvivesCrash() throws -> Bool {
    let test = try SloppyCluster()
    test.cluster.nodes[test.holder].isDiskStuck = true
    let mark = try test.mark(clock: test.inAnHour)
    try test.cluster.restart(test.holder, losingPower: true)
    try test.run(seconds: 3)
    return try test.store("k", "v").version.time > mark
  }

  static func handshake() throws -> Bool {
    let test = try SloppyCluster(APSettings())
    try test.isolate(test.replica)
    try test.change(.setSloppy(name: "carts", true))
    try test.run(seconds: 1)
    let refusal = try test.write("k", "v")?.refusal
    let clock = test.inAnHour
    try test.inject(.confirm(Epoch(.max), clock: clock), from: test.spare, to: test.holder)
    try test.heal()
    return try test.store("k", "v").version.time > clock
      && refusal?.message.contains("waiting for: \(test.replica + 1)") == true
  }

  static func confirmationIsDurable() throws -> Bool {
    let test = try SloppyCluster(APSettings())
    let cluster = test.cluster
    let leader = try #require(cluster.leader(of: .meta))
    let change = cluster.mutation(.meta(.setSloppy(name: "carts", true)))
    _ = try cluster.send([change], at: leader)
    cluster.nodes[leader].isDiskStuck = true
    try cluster.run(milliseconds: 250)
    let other = cluster.nodes[(leader + 1) % 3]
    let before = other.core.report(now: cluster.now).holder?.state
    try cluster.nodes[leader].releaseDisk(cluster.now)
    try cluster.run(milliseconds: 250)
    #expect(other.core.report(now: cluster.now).holder?.state == .open)
    return before == .opening
  }

  /// The injected mark stands for a later state of the holder, which a restore from a copy undid.
  static func lateWrite() throws -> Bool {
    let test = try SloppyCluster()
    let listing = test.cluster.nodes[0].map.holders[test.holder].epoch
    try test.inject(.mark(listing: listing, test.inAnHour), from: test.holder, to: test.replica)
    try test.isolate(test.holder)
    try test.store("k", "v")
    try test.run(seconds: 1)
    try test.store("k", nil, at: test.replica)
    try test.run(seconds: 8)
    try #require(test.tombstones == 0)
    try test.heal()
    let alarms = test.cluster.nodes[test.holder].core.health.alarms.map(\.kind)
    guard try test.values("k").isEmpty, alarms == [.lateHeldWrites] else { return false }
    try test.cluster.restart(test.holder) { $0.discardsLateWrites = true }
    try test.run(seconds: 3)
    return test.report?.writes == 0 && test.report?.discarded == 1
  }

  static func siblings() throws -> Bool {
    let test = try SloppyCluster(APSettings(conflict: .siblings, isSloppy: true))
    try test.store("k", "seen", at: test.replica)
    let context = try test.found("k").context
    try test.store("k", "unseen", at: test.replica)
    try test.isolate(test.holder)
    try test.store("k", "first")
    try test.store("k", "second", terms: APRequestOptions(context: context))
    try test.heal()
    return try test.values("k") == ["unseen", "first", "second"]
  }

  static func closing() throws -> Bool {
    let test = try SloppyCluster()
    try test.isolate(test.holder)
    try test.change(.setSloppy(name: "carts", false))
    try test.store("k", "v")
    try test.run(seconds: 1)
    try test.store("other", "v", at: test.replica)
    try test.run(seconds: 6)
    try test.heal()
    #expect(test.cluster.nodes[test.replica].map.holders.isEmpty)
    return try test.values("k") == ["v"]
  }

  /// The move finishes while the holder is isolated, and only the new replica gets its write.
  static func moveWithoutHolder() throws -> Bool {
    let test = try SloppyCluster()
    try test.isolate(test.holder)
    var keys: [Bytes] = ["held"]
    try test.store("held", "v")
    try test.change(.setReplication(2))
    while test.cluster.nodes[test.spare].map.replicaSets[1].voters.count < 2 {
      try #require(keys.count < 500, "the move does not finish")
      keys.append(Bytes("k\(keys.count)"))
      try test.store(keys[keys.count - 1], "v", at: test.replica)
      try test.cluster.run(milliseconds: 20)
    }
    try test.cluster.setDown(test.replica)
    try test.heal()
    return try keys.allSatisfy { try test.values($0, at: test.spare) == ["v"] }
  }
}

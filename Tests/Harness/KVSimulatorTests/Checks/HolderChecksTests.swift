import KVAPEngine
import KVBase
import KVCommand
import KVLeaderless
import KVWire
import Testing

@testable import KVSimulator

/// Each history concerns one held write with the timestamp 10.
@Suite struct HolderChecksTests {
  enum Step {
    case hold, sync, deliver, release, leave, loseDisk
    case acknowledge(Consistency)
    case fence(UInt64)
    case mark(UInt64)
    case restart(findsWrite: Bool)
  }

  static let histories: [([Step], Check?)] = [
    ([.hold, .sync, .acknowledge(.one), .mark(9), .fence(9), .restart(findsWrite: true)], nil),
    ([.hold, .sync, .deliver, .release, .sync, .mark(10), .fence(10), .leave], nil),
    ([.hold, .restart(findsWrite: false), .fence(10)], nil),
    ([.hold, .sync, .loseDisk, .fence(10)], nil),
    ([.hold, .acknowledge(.one)], .sentBeforeDurable),
    ([.hold, .sync, .acknowledge(.quorum)], .acknowledgedWrite),
    ([.hold, .sync, .release], .acknowledgedWrite),
    ([.hold, .sync, .leave], .acknowledgedWrite),
    ([.hold, .fence(10)], .stableTime),
    ([.fence(10), .hold], .stableTime),
    ([.mark(10), .hold], .stableTime),
    ([.hold, .sync, .deliver, .release, .mark(10)], .stableTime),
    ([.hold, .sync, .restart(findsWrite: false)], .durability),
    ([.hold, .sync, .deliver, .release, .sync, .restart(findsWrite: true)], .durability),
  ]

  @Test(arguments: histories) func onlyABrokenRuleIsReported(steps: [Step], broken: Check?) {
    let node = NodeID(1)
    let partition = PartitionID(0)
    let listing = HolderListing(node: node, epoch: Epoch(2))
    let version = Version(time: HybridTime(10), replica: listing.replica)
    let record = KeyedRecord(
      KeyName("key"), APRecord(.lastWriteWins, live: [VersionedValue(version, "value")]))
    let write = HeldWrite(record, in: partition, version: version, stableTime: .zero)
    var checks = HolderChecks(nodes: 1)
    var replicas = APChecks(nodes: 1, partitions: 1)
    var unsynced: [APEntry] = []
    func log(_ entry: APEntry, in partition: PartitionID) {
      unsynced.append(entry)
      replicas.written([entry], by: 0, trueMilliseconds: 0)
      checks.written(
        WrittenAPEntries(number: 1, partition: partition, entries: [entry]), by: 0, nil, replicas)
    }
    for step in steps {
      switch step {
      case .hold: log(.hold(write), in: .holder)
      case .release: log(.release(version.time), in: .holder)
      case .fence(let time): log(.fence(HybridTime(time)), in: partition)
      case .sync: checks.applied(exchange(&unsynced, with: []), by: 0)
      case .deliver:
        replicas.applied([.update(record, stableTime: .zero, hints: [])], partition, by: 0)
      case .leave: _ = checks.forget(0, isLost: false)
      case .loseDisk: #expect(checks.forget(0, isLost: true) == [write])
      case .restart(let findsWrite): checks.recovered(findsWrite ? [write] : [], by: 0)
      case .mark(let time):
        let mark = HolderMessage.Body.mark(listing: listing.epoch, HybridTime(time))
        checks.sends(HolderMessage(from: node, to: node, mark), from: 0)
      case .acknowledge(let level):
        let receipt = APReceipt(
          level: .one, node: node, partition: partition, version: version, clock: version.time,
          responders: [])
        checks.acknowledged(receipt, at: level)
      }
    }
    #expect(checks.removeFindings().map(\.0) == [broken].compactMap { $0 })
  }
}

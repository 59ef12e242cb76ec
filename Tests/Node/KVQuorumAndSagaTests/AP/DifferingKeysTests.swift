import KVBase
import KVLeaderless
import KVState
import Testing

@testable import KVAPEngine

/// Tests which replicas send and receive a record in the exchange of an anti-entropy round.
@Suite struct DifferingKeysTests {
  private let replicas = (1...3).map { ReplicaID(node: NodeID(UInt32($0))) }

  private func record(_ time: UInt64) -> [KeyedRecord] {
    let version = Version(time: HybridTime(milliseconds: 8000 + time), replica: replicas[0])
    let record = APRecord(.lastWriteWins, live: [VersionedValue(version, "value")])
    return time == 0 ? [] : [KeyedRecord(KeyName(.default, "key"), record)]
  }

  /// The numbers are the versions of one key on each replica, with 0 for none. Returns the
  /// indexes of the replicas that are asked for the record, and of those that receive it.
  private func exchange(listed: [UInt64], fetched: [UInt64]) -> (asked: [Int], given: [Int]) {
    var driver = AntiEntropyDriver()
    var actions = driver.begin(1, replicas, now: .zero)
    var result: (asked: [Int], given: [Int]) = ([], [])
    while !actions.isEmpty {
      let action = actions.removeFirst()
      if case .transfer(_, _, let replica) = action {
        result.given += replicas.indices.filter { replicas[$0] == replica }
      }
      guard case .request(let question, let asked) = action else { continue }
      for at in replicas.indices.reversed() where asked.contains(replicas[at]) {
        let answer: AntiEntropyMessage
        switch question {
        case .prepare(let round): answer = .mark(round: round, HybridTime(milliseconds: 9000))
        case .fence(let round, _):
          let sum = RecordSum(low: listed[at], high: 0, count: 1)
          answer = .fenced(round: round, [SlotSum(RecentSlot(second: 8, bucket: 0), sum)])
        case .list(let round, _):
          let keys = record(listed[at]).map { KeyDigest($0.name, $0.digest(after: .zero)) }
          answer = .listed(round: round, keys)
        case .fetch(let round, _):
          result.asked.insert(at, at: 0)
          answer = .fetched(round: round, record(fetched[at]), of: 1)
        default: continue
        }
        actions += driver.receive(
          answer, from: .init(replica: replicas[at]), stableTime: .zero, now: .zero)
      }
    }
    return result
  }

  @Test(
    arguments: [
      ([0, 1, 1], [0, 1], [0]), ([1, 0, 1], [0, 1], [1]), ([2, 2, 1], [0, 2], [2]),
      ([1, 1, 2], [0, 2], [0, 1]), ([1, 2, 3], [0, 1, 2], [0, 1]),
      ([0, 0, 1], [0, 1, 2], [0, 1]),
    ] as [([UInt64], [Int], [Int])])
  func equalRecordsAreFetchedOnce(versions: [UInt64], asked: [Int], given: [Int]) {
    let result = exchange(listed: versions, fetched: versions)
    #expect(result.asked == asked && result.given == given)
  }

  private func keys(_ lists: [[KeyedRecord]], stable: HybridTime = .zero) -> DifferingKeys {
    var responses = ReplicaResponses<DifferingKeys.Response>()
    for (replica, records) in zip(replicas, lists) {
      let digests = records.map { KeyDigest($0.name, $0.digest(after: stable)) }
      responses.add((digests, stable), of: replica)
    }
    return DifferingKeys(responses, of: replicas)
  }

  @Test func aReplicaThatDiffersInOneKeyOfABatchIsAsked() {
    let other = KeyedRecord(KeyName(.default, "other"), record(1)[0].record)
    let fetch = keys([record(1), record(1) + [other], []]).nextFetch(pageScale: 1)
    #expect(fetch?.sources == replicas)
  }

  @Test func siblingsAreComparedAboveTheStableTimeOfTheListing() {
    func siblings(_ times: [UInt64]) -> KeyedRecord {
      let live = times.map { record($0)[0].record.live[0] }
      let seen = SeenVersions(live.map(\.version))
      return KeyedRecord(KeyName(.default, "key"), APRecord(.siblings, live: live, seen: seen))
    }
    let keys = keys([[siblings([5])], [siblings([5])], []], stable: HybridTime(milliseconds: 8002))
    #expect(keys.isListed(siblings([1, 5]), by: replicas[1]))
    #expect(!keys.isListed(siblings([3, 5]), by: replicas[1]))
  }

  /// A hint brings the first replica up to date, but not the second one, for which it answers.
  @Test func aReplicaThatIsNotAskedReceivesWhatItHasNotListed() {
    let result = exchange(listed: [1, 1, 2], fetched: [2, 1, 2])
    #expect(result.asked == [0, 2] && result.given == [1])
  }
}

import KVBase
import KVNodeCore
import KVQuorum
import KVState

/// What a replica of an ap partition tells another one to be durable must be in its node's log when
/// the message leaves: a write that it has stored, records that it has merged, a fence that it
/// keeps. Answers name the number of a question only, so questions are kept.
struct QuorumPromises {
  private enum Promise: Hashable {
    case update(KeyName, Version)
    /// By keys, and the latest time in their records.
    case merge([KeyName], HybridTime)
    /// That, or a higher one.
    case fence(PartitionID, HybridTime)

    init?(_ entry: QuorumEntry, _ partition: PartitionID) {
      switch entry {
      case .update(let keyed, _, _):
        guard let version = keyed.record.givenVersion else { return nil }
        self = .update(keyed.name, version)
      case .merge(let records, _): self.init(merging: records)
      case .fence(let through): self = .fence(partition, through)
      default: return nil
      }
    }

    init(merging records: [KeyedRecord]) {
      self = .merge(records.map(\.name), records.map(\.record.latest).max() ?? .zero)
    }
  }

  private struct Question: Hashable {
    var partition: PartitionID
    var from: ReplicaID
    /// What a round gives has one number, and differs by receiver.
    var to: ReplicaID
    var number: UInt64
  }

  private struct Node {
    /// By number of the write that has them.
    var undurable: [(number: UInt64, promise: Promise)] = []
    /// Updates and merges; for look-up only.
    var durable: Set<Promise> = []
    /// By partition.
    var fences: [HybridTime]

    mutating func persisted(_ promise: Promise) {
      if case .fence(let partition, let through) = promise {
        let at = Int(partition.rawValue)
        fences[at] = max(fences[at], through)
      } else {
        durable.insert(promise)
      }
    }

    func keeps(_ promise: Promise) -> Bool {
      if case .fence(let partition, let through) = promise {
        return fences[Int(partition.rawValue)] >= through
      }
      return durable.contains(promise)
    }
  }

  private var nodes: [Node]
  /// For look-up only.
  private var asked: [Question: Promise] = [:]

  init(nodes: Int, partitions: Int) {
    self.nodes = Array(
      repeating: Node(fences: Array(repeating: .zero, count: partitions)), count: nodes)
  }

  mutating func recovered(_ statuses: [QuorumStatus], by node: Int) {
    nodes[node].undurable = []
    for at in nodes[node].fences.indices {
      nodes[node].fences[at] =
        statuses.first { Int($0.partition.rawValue) == at }?.fence ?? .zero
    }
  }

  mutating func written(_ written: WrittenQuorumEntries, by node: Int) {
    for entry in written.entries {
      guard let promise = Promise(entry, written.partition) else { continue }
      nodes[node].undurable.append((written.number, promise))
    }
  }

  mutating func persisted(_ number: UInt64, by node: Int) {
    let count = nodes[node].undurable.prefix { $0.number <= number }.count
    for written in nodes[node].undurable.prefix(count) { nodes[node].persisted(written.promise) }
    nodes[node].undurable.removeFirst(count)
  }

  /// What the message says to be durable and is not; `nil`: nothing.
  mutating func sends(_ message: QuorumMessage, from node: Int) -> String? {
    func ask(_ number: UInt64, _ promise: Promise) {
      let question = Question(
        partition: message.partition, from: message.from, to: message.to, number: number)
      asked[question] = promise
    }
    let answered: UInt64
    switch message.body {
    case .update(let operation, let keyed, _, isPeriodic: false):
      if let version = keyed.record.givenVersion { ask(operation, .update(keyed.name, version)) }
      return nil
    case .merge(let transfer, let records):
      ask(transfer, Promise(merging: records))
      return nil
    case .round(.fence(let round, let through)):
      ask(round, .fence(message.partition, through))
      return nil
    case .updateAnswer(let operation, .stored): answered = operation
    case .mergeAnswer(let transfer): answered = transfer
    case .round(.fenced(let round, _)): answered = round
    default: return nil
    }
    let question = Question(
      partition: message.partition, from: message.to, to: message.from, number: answered)
    guard let promise = asked[question], !nodes[node].keeps(promise) else { return nil }
    return "\(promise)"
  }
}

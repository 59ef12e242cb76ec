import KVBase
import KVLeaderless
import KVNodeCore
import KVState

/// Checks that an ap replica acknowledges an update, a merge or a fence only after it is durable in
/// the node's log.
///
/// A response carries only the number of its request, so the requests are recorded as well.
struct APDurabilityChecks {
  private enum Claim: Hashable {
    case update(KeyName, Version)
    /// A merge, identified by its keys and the latest timestamp in its records.
    case merge([KeyName], HybridTime)
    /// A fence at this time. A higher durable fence also satisfies the claim.
    case fence(PartitionID, HybridTime)

    init?(_ entry: APEntry, _ partition: PartitionID) {
      switch entry {
      case .update(let keyed, _, _):
        guard let version = keyed.record.assignedVersion else { return nil }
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

  private struct RequestKey: Hashable {
    var partition: PartitionID
    var from: ReplicaID
    /// Part of the key because an anti-entropy round uses one request number for all receivers but
    /// sends them different records.
    var to: ReplicaID
    var number: UInt64
  }

  private struct Node {
    /// Claims that are not durable yet, each with the number of its log write.
    var undurable: [(number: UInt64, promise: Claim)] = []
    /// Durable updates and merges. Used only for lookups, so set order cannot affect a run.
    var durable: Set<Claim> = []
    /// The durable fence of each partition.
    var fences: [HybridTime]

    mutating func persisted(_ claim: Claim) {
      if case .fence(let partition, let through) = claim {
        let at = Int(partition.rawValue)
        fences[at] = max(fences[at], through)
      } else {
        durable.insert(claim)
      }
    }

    func isDurable(_ claim: Claim) -> Bool {
      if case .fence(let partition, let through) = claim {
        return fences[Int(partition.rawValue)] >= through
      }
      return durable.contains(claim)
    }
  }

  private var nodes: [Node]
  /// For each request, the durability claim that a response to it would make. Used only for
  /// lookups, so dictionary order cannot affect a run.
  private var requests: [RequestKey: Claim] = [:]

  init(nodes: Int, partitions: Int) {
    self.nodes = Array(
      repeating: Node(fences: Array(repeating: .zero, count: partitions)), count: nodes)
  }

  mutating func recovered(_ statuses: [APStatus], by node: Int) {
    nodes[node].undurable = []
    for at in nodes[node].fences.indices {
      nodes[node].fences[at] =
        statuses.first { Int($0.partition.rawValue) == at }?.fence ?? .zero
    }
  }

  mutating func written(_ written: WrittenAPEntries, by node: Int) {
    for entry in written.entries {
      guard let claim = Claim(entry, written.partition) else { continue }
      nodes[node].undurable.append((written.number, claim))
    }
  }

  mutating func persisted(_ number: UInt64, by node: Int) {
    let count = nodes[node].undurable.prefix { $0.number <= number }.count
    for written in nodes[node].undurable.prefix(count) { nodes[node].persisted(written.promise) }
    nodes[node].undurable.removeFirst(count)
  }

  /// Records a request or checks a response. Returns a description of the item that the response
  /// acknowledges although it is not durable, or `nil` if there is none.
  mutating func sends(_ message: APMessage, from node: Int) -> String? {
    func ask(_ number: UInt64, _ claim: Claim) {
      let request = RequestKey(
        partition: message.partition, from: message.from, to: message.to, number: number)
      requests[request] = claim
    }
    let answered: UInt64
    switch message.body {
    case .update(let operation, let keyed, _, isPeriodic: false):
      if let version = keyed.record.assignedVersion { ask(operation, .update(keyed.name, version)) }
      return nil
    case .merge(let transfer, let records):
      ask(transfer, Claim(merging: records))
      return nil
    case .round(.fence(let round, let through)):
      ask(round, .fence(message.partition, through))
      return nil
    case .updateAnswer(let operation, .stored): answered = operation
    case .mergeAnswer(let transfer): answered = transfer
    case .round(.fenced(let round, _)): answered = round
    default: return nil
    }
    let request = RequestKey(
      partition: message.partition, from: message.to, to: message.from, number: answered)
    guard let claim = requests[request], !nodes[node].isDurable(claim) else { return nil }
    return "\(claim)"
  }
}

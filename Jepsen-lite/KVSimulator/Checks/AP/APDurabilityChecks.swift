internal import KVAPEngine
import KVBase
import KVLeaderless
import KVNodeCore
import KVState

/// Checks that an ap replica acknowledges an update, a merge or a write fence only after it is
/// durable in the node's log. Updates to a keyspace with periodic syncs are exempt.
///
/// A response identifies its request only by number, so this checker also records the requests.
struct APDurabilityChecks {
  private enum Claim: Hashable {
    case update(KeyName, Version)
    /// A merge, identified by its keys and the latest timestamp in its records.
    case merge([KeyName], HybridTime)
    /// A write fence: the replica rejects updates at or below this time. A durable fence at a later
    /// time also satisfies the claim.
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
    /// The receiver is part of the key because an anti-entropy round sends different records to
    /// different receivers under one request number.
    var to: ReplicaID
    var number: UInt64
  }

  private struct Node {
    /// Updates, merges and write fences that are logged but not durable yet, each with the sequence
    /// number of its log write.
    var undurable: [(number: UInt64, promise: Claim)] = []
    /// Durable updates and merges. Used only for lookups, so set order cannot affect a run.
    var durable: Set<Claim> = []
    /// The durable write fence of each partition (the time up to which updates are rejected).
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
  /// For each request, the item that must be durable before the receiver acknowledges it. Never
  /// iterated, which keeps runs deterministic.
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

  /// Records an outgoing request, or checks an outgoing response. If the response acknowledges an
  /// item that is not durable yet, returns a description of that item; otherwise returns `nil`.
  mutating func sends(_ message: APMessage, from node: Int) -> String? {
    func trackRequest(_ number: UInt64, _ claim: Claim) {
      let request = RequestKey(
        partition: message.partition, from: message.from, to: message.to, number: number)
      requests[request] = claim
    }
    let answered: UInt64
    switch message.body {
    case .update(let operation, let keyed, _, isPeriodic: false):
      if let version = keyed.record.assignedVersion {
        trackRequest(operation, .update(keyed.name, version))
      }
      return nil
    case .merge(let transfer, let records):
      trackRequest(transfer, Claim(merging: records))
      return nil
    case .round(.fence(let round, let through)):
      trackRequest(round, .fence(message.partition, through))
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

import KVAPEngine
import KVBase
import KVLeaderless
import KVNodeContract
import KVNodeCore
import KVState
import KVWire

/// Delays the records that a node sends before it loses its disk, until after that loss.
///
/// The records are in updates, hints, repairs and the responses to reads, rounds and scrubs. They
/// arrive on the node's old connections, and later on those of its successor. No real network does
/// the latter, but the replicas must not depend on a connection being closed in time.
///
/// An *orphan* is a write that only the lost replica has logged. It may still reach the others, but
/// not once they have entered a round without that replica, because the round would miss it.
struct LateRecords {
  private struct Link: Hashable {
    let from: Int
    let to: Int
  }

  private struct Replica: Hashable {
    let node: Int
    let partition: PartitionID
  }

  private struct Delayed {
    let frame: Frame
    let link: Link
    let feature: MergeableFeature
    var dueAt: UInt64 = .max
  }

  /// The time for which records are withheld, unless a round starts to wait for one, and the time
  /// over which they arrive after the loss.
  private static let longestWait: UInt64 = 3_000_000_000
  private static let longestDelay: UInt64 = 4_000_000_000

  private var victim: (node: Int, lostAt: UInt64)?
  private var delayed: [Delayed] = []
  /// For each loss, the last epoch of the cluster map before it.
  private var losses: [Epoch] = []
  /// The dictionaries are used only for lookups, so their order cannot affect a run.
  private var orphans: [KeyName: [(version: Version, loss: Int)]] = [:]
  /// The receiver's ID of the connection that each link has used last.
  private var connections: [Link: ConnectionID] = [:]
  /// The epoch of the last round that each replica has entered.
  private var rounds: [Replica: Epoch] = [:]
  private(set) var counts: [MergeableFeature: Int] = [:]

  mutating func withhold(from node: Int, now: UInt64) { victim = (node, now + Self.longestWait) }

  /// Returns whether the node should lose its disk now, and if so schedules its frames.
  mutating func endIfDue(epoch: Epoch, now: UInt64, _ random: inout SeededRandom) -> Bool {
    guard let victim, now >= victim.lostAt else { return false }
    self.victim = nil
    losses.append(epoch)
    for at in delayed.indices where delayed[at].dueAt == .max {
      delayed[at].dueAt = now + random.below(Self.longestDelay)
    }
    return true
  }

  /// Observes a frame to the node `peer`, which knows the connection by the given ID. Returns
  /// whether the frame is withheld.
  mutating func withholds(
    _ frame: Frame, from node: Int, to peer: Int, on connection: ConnectionID, now: UInt64
  ) -> Bool {
    let link = Link(from: node, to: peer)
    connections[link] = connection
    var feature: MergeableFeature?
    var reader = ByteReader(frame.payload)
    var envelope: PeerEnvelope?
    while reader.remaining > 0, let payload = try? PeerPayload(from: &reader, after: &envelope) {
      guard case .partition(let message) = payload, node == victim?.node else { continue }
      switch message.body {
      case .update, .merge, .fragment: feature = .lateWrites
      case .readAnswer, .pageAnswer: feature = feature ?? .lateAnswers
      case .round(.fetched):
        feature = feature ?? .lateAnswers
        victim?.lostAt = now
      default: continue
      }
    }
    guard let feature else { return false }
    delayed.append(Delayed(frame: frame, link: link, feature: feature))
    return true
  }

  /// Removes the frames that are due, and returns them as inputs of their receivers.
  mutating func takeDue(now: UInt64) -> [(node: Int, input: NodeInput)] {
    let due: [Delayed] = delayed.filter { $0.dueAt <= now }
    delayed.removeAll { $0.dueAt <= now }
    for late in due { counts[late.feature, default: 0] += 1 }
    return due.compactMap { late in
      connections[late.link].map { (late.link.to, .frame($0, late.frame)) }
    }
  }

  // MARK: Checking

  mutating func sends(_ message: APMessage, from node: Int) {
    guard case .round(.mark) = message.body else { return }
    rounds[Replica(node: node, partition: message.partition)] = message.epoch
  }

  /// Returns a violation if a node logs an orphan too late.
  mutating func problem(with written: WrittenAPEntries, by node: Int) -> String? {
    let round: Epoch = rounds[Replica(node: node, partition: written.partition)] ?? Epoch(0)
    var problem: String?
    for entry in written.entries {
      for keyed in entry.records {
        guard node != victim?.node else {
          guard case .update = entry, let version: Version = keyed.record.assignedVersion,
            Int(version.replica.node.rawValue) == node + 1
          else { continue }
          orphans[keyed.name, default: []].append((version, losses.count))
          continue
        }
        let versions: [Version] = keyed.record.additions
        for (version, loss) in orphans[keyed.name] ?? [] where versions.contains(version) {
          orphans[keyed.name]?.removeAll { $0.version == version }
          counts[.acceptedWrites, default: 0] += 1
          guard loss < losses.count, round > losses[loss] else { continue }
          problem =
            "n\(node + 1) accepted version \(version) of key \(keyed.name.key), which only a lost "
            + "replica had, after it had entered a round of epoch \(round) without that replica"
        }
      }
    }
    return problem
  }
}

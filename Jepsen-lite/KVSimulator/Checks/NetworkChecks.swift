import KVAPEngine
import KVBase
import KVCPEngine
import KVLeaderless
import KVNodeContract
import KVNodeCore
import KVRaft
import KVWire

/// Checks that a slow network causes no waste, from the messages that the cores send.
struct NetworkChecks {
  /// A log entry, a snapshot chunk or a version of a record, on one connection of one node.
  private struct Item: Hashable {
    let life: SimulatedNode.Life
    let connection: ConnectionID
    let name: [UInt64]
  }

  /// A new cluster may need several elections, because its replicas start at different times.
  private static let startNanoseconds: UInt64 = 10_000_000_000

  /// Used only for lookups.
  private var sent: Set<Item> = []
  private var distinctBytes: Int = 0
  private var repeatedBytes: Int = 0

  /// Returns the check that the message fails, if any.
  mutating func sends(
    _ payload: PeerPayload, from life: SimulatedNode.Life, on connection: ConnectionID,
    _ profile: SimulationProfile, time: UInt64
  ) -> (check: Check, what: String)? {
    if profile.faults.isEmpty, !profile.hasSickNodes, time > Self.startNanoseconds,
      case .group(let message) = payload,
      case .raft(.voteRequest(let request)) = message.body, !request.isPreVote, !request.isTransfer
    {
      return (.needlessElection, "campaigns in \(message.group), although nothing has failed")
    }
    guard profile.workload.largeValueBytes > 0 else { return nil }
    for (name, bytes) in Self.items(in: payload) where bytes >= RaftLimits.bulkBytes {
      let isNew: Bool = sent.insert(Item(life: life, connection: connection, name: name)).inserted
      if isNew { distinctBytes += bytes } else { repeatedBytes += bytes }
    }
    // A short run may repeat a few values, because a probe or a repair overlaps with a write.
    guard repeatedBytes > distinctBytes * 3 / 10 + 2 * profile.workload.largeValueBytes else {
      return nil
    }
    return (.repeatedBytes, "raises the repeated bytes to \(repeatedBytes) of \(distinctBytes)")
  }

  private static func items(in payload: PeerPayload) -> [(name: [UInt64], bytes: Int)] {
    switch payload {
    case .group(let message):
      let group = UInt64(message.group.rawValue)
      if case .snapshot(.chunk(let transfer, let sequence, _, let bytes)) = message.body {
        return [([transfer, sequence], bytes.count)]
      }
      guard case .raft(.append(let append)) = message.body else { return [] }
      return append.entries.map {
        ([group, $0.index.rawValue, $0.term.rawValue], $0.payload.count)
      }
    case .partition(let message): return items(in: message)
    default: return []
    }
  }

  private static func items(in message: APMessage) -> [(name: [UInt64], bytes: Int)] {
    switch message.body {
    case .update(_, let record, _, _): return [([record.record.latest.rawValue, 0], record.size)]
    case .readAnswer(let read, let record?):
      return [([record.latest.rawValue, read], record.encodedSize)]
    case .merge(let transfer, let records):
      // Each read must write back a record that a quorum may lack, even if it is in flight.
      let read: UInt64 = message.priority == .data ? transfer : 0
      return records.map { ([$0.record.latest.rawValue, read], $0.size) }
    default: return []
    }
  }
}

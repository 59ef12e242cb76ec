package import KVBase
package import KVCommand
package import KVWire

/// Identifies an application call. The driver chooses the ID, which must be unique among the calls
/// in progress.
package struct CallID: Hashable, Comparable, Sendable {
  package var rawValue: UInt64
  package init(_ rawValue: UInt64) { self.rawValue = rawValue }
  package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}

/// Identifies a peer: a configured endpoint or a node from the cluster map.
package struct PeerID: Hashable, Comparable, Sendable {
  package var rawValue: UInt32
  package init(_ rawValue: UInt32) { self.rawValue = rawValue }
  package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  init(_ index: Int) { rawValue = UInt32(index) }
  var index: Int { Int(rawValue) }
}

/// An address from which the client discovers the cluster. If `node` is set, the address also
/// overrides that node's address in the cluster map.
package struct Endpoint: Hashable, Sendable {
  package var node: NodeID?
  /// The address as `host:port`.
  package var address: String

  package init(node: NodeID? = nil, address: String) {
    self.node = node
    self.address = address
  }

  /// Parses `host:port` or `id=host:port`. An IPv6 host must be in brackets. Returns `nil` if
  /// `text` is malformed.
  package init?(_ text: String) {
    var remaining = Substring(text)
    if let equals = remaining.firstIndex(of: "=") {
      guard let id = UInt32(remaining[..<equals]), id > 0, id <= 65_535 else { return nil }
      node = NodeID(id)
      remaining = remaining[remaining.index(after: equals)...]
    }
    guard let colon = remaining.lastIndex(of: ":"), colon != remaining.startIndex,
      let port = UInt16(remaining[remaining.index(after: colon)...]), port > 0,
      remaining.utf8.count <= Limits.addressBytes
    else { return nil }
    let host = remaining[..<colon]
    guard !host.contains(":") || host.hasPrefix("[") && host.hasSuffix("]") else { return nil }
    address = String(remaining)
  }
}

/// An operation that the application requests. The keyspace is given in `CallOptions`.
package enum ClientOperation: Sendable {
  case mutate(key: Bytes, KeyMutation)
  case get(key: Bytes)
  /// Reads keys from any partitions. Each partition is read from its own snapshot; there is no
  /// snapshot across partitions.
  case multiGet(keys: [Bytes])
  /// Reads one page of a scan across all partitions, in key order.
  case scan(ScanQuery)
  /// `quorum` holds the settings that apply only to an ap keyspace.
  case createKeyspace(
    name: String, mode: KeyspaceMode, quorum: APSettings = APSettings())
  case dropKeyspace(name: String)
  /// Sends a membership command to the meta group, such as adding, removing or replacing a node.
  case changeMembers(MetaCommand)
  /// Ends the client session in every partition that has no mutation of this client in flight, so
  /// that the partition evicts that session first. The client can continue under new client IDs.
  case endSessions
  /// Fetches the cluster map from a node.
  case map
  /// Requests a node's status report. The request goes only to that node.
  case status(NodeID)
  case health(NodeID)
  /// Requests the status report of whichever node listens at `endpoint`. This works without a
  /// cluster map.
  case statusAt(endpoint: String)
  /// Runs the next step of comparing a partition's replicas of an ap keyspace. `after` is the
  /// position at which the previous step ended.
  case repair(PartitionID, after: Bytes?, isDryRun: Bool)
}

package struct CallOptions: Sendable {
  package var keyspace: String = "default"
  /// The time limit for the call, including retries.
  package var timeout: TimeAmount = .seconds(5)
  /// The consistency level, or `nil` for the keyspace's default.
  package var consistency: Consistency?
  /// For session reads, the log index that the replica must have applied.
  package var after: LogIndex?
  /// The group to which `after` applies. Requests to other groups omit `after`. If `nil`, `after`
  /// is sent to every group.
  package var afterGroup: GroupID?
  /// For stale reads, the maximum time by which the replica may lag.
  package var maximumAge: TimeAmount?
  /// Whether reads in cp keyspaces return values that sagas have written under a lock.
  package var includesPending = false
  /// The session's earlier writes and reads in keyspaces of either mode. Session reads are at least
  /// this up to date, and writes to ap keyspaces get later versions.
  package var session: SessionMemory?
  /// For puts and deletes in ap keyspaces, the read context of the values to supersede.
  package var context: Bytes?
  /// For puts in ap keyspaces, the time until the value expires.
  package var timeToLive: TimeAmount?
  /// Whether to retry a mutation after an attempt whose outcome is unknown. The client session
  /// deduplicates such retries. If `false`, the call ends as `unknown` instead. Writes to ap
  /// keyspaces are never retried in this case, because the retry would be a separate write.
  package var retriesUnknown = true

  package init(
    keyspace: String = "default", timeout: TimeAmount = .seconds(5),
    consistency: Consistency? = nil, after: LogIndex? = nil, maximumAge: TimeAmount? = nil
  ) {
    self.keyspace = keyspace
    self.timeout = timeout
    self.consistency = consistency
    self.after = after
    self.maximumAge = maximumAge
  }
}

/// The result of a call.
package enum Outcome: Sendable {
  /// The state machine processed the mutation. The mutation may have taken effect or been refused,
  /// for example because its condition did not hold.
  case applied(CommandResult, Receipt)
  case record(Record?, Receipt)
  /// The records in the order of the requested keys, with the receipts of the groups that
  /// responded.
  case records([Record?], [Receipt])
  case page(ScanPage<ScannedRecord>)
  /// A put or delete in an ap keyspace was acknowledged by enough replicas for its consistency
  /// level.
  case stored(APReceipt)
  /// This case and the next two are the results of `get`, `multiGet` and `scan` in an ap keyspace.
  case values(FoundValues, APReceipt)
  case valuesOfKeys([FoundValues], [APReceipt])
  case keyPage(ScanPage<FoundKey>)
  /// Every partition asked to end the client's session has responded or was unreachable.
  case sessionsEnded
  case map(ClusterView)
  case status(NodeReport)
  case health(HealthReport)
  case repair(RepairStep)
  /// The call had no effect and never will.
  case rejected(Failure)
  /// The call may have taken effect, may take effect later, or may never do so. It takes effect at
  /// most once.
  case unknown(Failure)
}

/// One page of a scan.
package struct ScanPage<Element: Sendable>: Sendable {
  package var records: [Element]
  /// The token for the next page, or `nil` if this is the last page.
  package var next: Bytes?

  package init(records: [Element], next: Bytes?) {
    self.records = records
    self.next = next
  }
}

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
}

package struct CallOptions: Sendable {
  package var keyspace: String = "default"
  /// The time limit for the call, including retries.
  package var timeout: TimeAmount = .seconds(5)
  /// The consistency level, or `nil` for the keyspace's default.
  package var consistency: Consistency?
  /// For session reads, the log index that the replica must have applied.
  package var after: LogIndex?
  /// The Raft group whose log index `after` refers to. Requests to other groups do not carry that
  /// index. If `nil`, the index is sent to every group.
  package var afterGroup: GroupID?
  /// For stale reads, the maximum time by which the replica may lag.
  package var maximumAge: TimeAmount?
  /// Sends a get only to this node. At level `stale` or `one`, it returns that replica's record.
  package var onlyNode: NodeID?
  /// Whether successive `stale` or `session` reads go to all replicas in turn, however distant.
  package var rotatesReplicas: Bool = false
  /// Whether reads in cp keyspaces also return uncommitted values, which unfinished sagas have
  /// written to the records that they have locked.
  package var includesPending = false
  /// Whether a multi-get or a scan at level `linearizable` or `quorum` reads one cut, in which each
  /// transaction is complete or absent. See Sources/Storage/KVState/Cuts/README.md.
  package var usesCut = true
  /// Whether a scan's first page saves its views at once, so that each partition's pages all come
  /// from one state.
  package var savesViews = false
  /// Whether the records of a multi-get or a scan have their leases and deadlines. Those refer to
  /// the client's monotonic clock. Only the nodes that support `ClusterVersion.sixth` supply them.
  package var includesLifetimes = false
  /// Whether a scan of a whole Redis database in a cut returns only `ScanPage.keyCounts`.
  package var countsKeys: Bool = false
  /// Bounds the memory of a multi-get. It fails with `resourceExhausted` if it needs more replies
  /// than this, or if the values of one partition exceed a reply.
  package var replyLimit: UInt8?
  /// The result of `ClientOperation.openCut`. The call fails with `scanExpired` if it is lost.
  package var cut: ReadCut?
  /// Validates a transaction, and then sends only the claim of its idempotency key.
  package var onlyClaims = false
  /// The keyspace for whose placement the caller has planned the call. If another keyspace has
  /// taken its name, the call fails and is not rerouted.
  package var plannedKeyspace: KeyspaceID?
  /// The key of the set whose rows the call accesses. It then fails in a keyspace without sets.
  package var set: Bytes?
  /// Declares that the call has no write, for a request whose commands the client cannot inspect.
  /// The call is then retried like a read, and needs no sequence number.
  package var onlyReads = false
  /// Replaces `timeout` while an attempt has an unknown outcome. Set it if the result cannot be
  /// read again, such as an element that the call removes from a queue.
  package var timeoutIfUnknown: TimeAmount?
  /// Replaces `timeout` while a responsive node has the request, applies a large write, or sends
  /// the result in parts, and while the client's earlier writes make progress. The call thus
  /// outlasts slow work, but an outage ends it within `timeout`.
  package var timeoutIfBusy: TimeAmount?
  /// Set this if `timeout` only serves to detect a hung node. The call then also gets the round
  /// trips for a connection and a request, but at most this time in all.
  package var timeoutIfDistant: TimeAmount?
  /// A summary of the session's earlier writes and reads, in keyspaces of either mode.
  ///
  /// A read at level `session` returns data that is at least as new as those writes and reads. A
  /// write to an ap keyspace gets a later version than everything that the session has seen.
  package var session: SessionMemory?
  /// For puts and deletes in ap keyspaces, the read context of the values to supersede.
  package var context: Bytes?
  /// For a put, the time until the value expires. An add in a cp keyspace sets it only if the
  /// record does not expire yet.
  package var timeToLive: TimeAmount?
  /// The absolute time at which `timeToLive` ends, in milliseconds since 1970. From cluster version
  /// 6 on, a put in a cp keyspace stores it instead.
  package var expiryMilliseconds: UInt64?
  /// Whether to retry a mutation after an attempt whose outcome is unknown. In a cp keyspace this
  /// is safe, because the Raft group deduplicates retries. If `false`, the call ends as `unknown`
  /// instead. A write to an ap keyspace ignores this option and is never retried after such an
  /// attempt, because the retry would be a separate write.
  package var retriesUnknown = true
  /// The trace to which the requests of the call belong.
  package var traceparent: TraceParent?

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
  /// for example because its condition did not hold. This is also the outcome of a transaction.
  case applied(CommandResult, Receipt)
  case record(Record?, Receipt)
  /// The records in the order of the requested keys, with the receipts of the groups that
  /// responded.
  case records([Record?], [Receipt])
  case page(ScanPage<ScannedRecord>)
  /// A put or delete in an ap keyspace was acknowledged by enough replicas for its consistency
  /// level, or is held.
  case stored(APReceipt)
  /// The result of `get` in an ap keyspace. The next two cases are the results of `multiGet` and
  /// `scan`.
  case values(FoundValues, APReceipt)
  case valuesOfKeys([FoundValues], [APReceipt])
  case keyPage(ScanPage<FoundKey>)
  /// The result of `endSessions`. Requests that failed or timed out are ignored.
  case sessionsEnded
  indirect case map(ClusterView)
  indirect case status(NodeReport)
  indirect case health(HealthReport)
  indirect case compaction(CompactionReport)
  indirect case repair(RepairStep)
  indirect case upgrade(UpgradeReport)
  indirect case verify(VerificationStep)
  indirect case backup(BackupReply)
  indirect case access(AccessReport)
  indirect case usage(UsageReport)
  case tasks([Bytes])
  /// Has a part for each cursor of the request, in the same order.
  case watch([WatchProgress])
  /// The call had no effect and never will. A failed read or `repair` may still have repaired
  /// replicas.
  case rejected(Failure)
  /// The call may have taken effect, may take effect later, or may never do so. It takes effect at
  /// most once.
  case unknown(Failure)

  /// Whether this is a write that a node holds, and that no replica has confirmed yet.
  package var isHeld: Bool {
    if case .stored(let receipt) = self { receipt.isHeld } else { false }
  }

  init(_ reply: AdminReply) {
    switch reply {
    case .status(let report): self = .status(report)
    case .health(let report): self = .health(report)
    case .compaction(let report): self = .compaction(report)
    case .repair(let step): self = .repair(step)
    case .upgrade(let report): self = .upgrade(report)
    case .verify(let step): self = .verify(step)
    case .backup(let reply): self = .backup(reply)
    case .access(let report): self = .access(report)
    case .usage(let report): self = .usage(report)
    case .tasks(let sagas): self = .tasks(sagas)
    }
  }
}

/// One page of a scan.
package struct ScanPage<Element: Sendable>: Sendable {
  package var records: [Element]
  /// The token for the next page, or `nil` if this is the last page.
  package var next: Bytes?
  /// Set only for a page from one partition.
  package var receipt: Receipt?
  /// The cut in which the scan continues, if it has one.
  package var cut: ReadCut?
  /// Each partition's `CutStatus.keyCount`. It is empty if the scan has no cut, or does not count.
  package var keyCounts: [UInt64?] = []
  /// Whether the records are the rows of sets.
  package var hasSetRows: Bool = false
  var readAhead: ScanReadAhead?

  package init(records: [Element], next: Bytes?) {
    self.records = records
    self.next = next
  }
}

extension ScanPage<FoundKey> {
  /// The records as users see them. A member of a set is a value of the set's key.
  package var shownRecords: [FoundKey] {
    hasSetRows ? records.map(\.asMember) : records
  }
}

extension TimeAmount {
  /// A time to live is rounded up, so that nothing expires early.
  package var millisecondsRoundedUp: UInt64 {
    nanoseconds / 1_000_000 + min(nanoseconds % 1_000_000, 1)
  }
}

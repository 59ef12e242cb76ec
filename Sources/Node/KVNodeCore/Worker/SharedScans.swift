internal import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVNodeContract
internal import KVWire

/// Serves a scan of several cp partitions with one view, one background job and one reply.
///
/// Each partition gets an ordinary read with the request's caller, so each group confirms its own
/// leadership and checks its own deadlines. At the end of an event loop iteration, this type takes
/// those reads and their replies out of the outputs. It releases the reads together once no group
/// is still waiting. The reply omits a partition that has failed, and the client then requests that
/// partition alone. The reads count against the `ReadBudget`, which also bounds this table.
struct SharedScans: Sendable {
  private struct Scan: Sendable {
    /// The number of groups that have neither issued their read nor failed.
    var waiting = 0
    var held: [NodeOutputs.Read] = []
    /// The number of released reads without a reply.
    var running = 0
    var pages: [GroupPage] = []
    /// Whether a page has arrived. The reply then leaves in the same event loop iteration.
    var hasResult = false
    /// The reply if no partition is served.
    var refusal: Reply?
  }

  /// Dictionary order is not deterministic, so sort the keys before iterating.
  private var scans: [ConnectionID: [UInt32: Scan]] = [:]
  /// The requests that may be ready for their next step.
  private var changed: [Caller] = []

  private subscript(caller: Caller) -> Scan? {
    get { scans[caller.connection]?[caller.stream] }
    _modify { yield &scans[caller.connection, default: [:]][caller.stream] }
  }

  /// Starts the scan in `group` and in the other partitions. Returns false if this node has no
  /// replica of `group`. A refusal by `group` ends the request.
  mutating func start(
    _ request: (scan: ScanCommand, constraints: ReadConstraints), of group: GroupID,
    from caller: Caller, _ cp: inout CPEngine, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> Bool {
    var single = request.scan
    single.otherPartitions = []
    let read = CPRequest.read(ReadCommand.scan(single).detached(), request.constraints)
    let replies = outputs.replies.count
    guard cp.request(read, of: group, from: caller, in: &turn, &outputs) else { return false }
    guard outputs.replies.count == replies, request.scan.isShared(at: request.constraints.level),
      self[caller] == nil
    else { return true }
    var scan = Scan(waiting: 1)
    for other in request.scan.otherPartitions.map(GroupID.init(partition:)) where other != group {
      guard cp.request(read, of: other, from: caller, in: &turn, &outputs) else { continue }
      if outputs.replies.count == replies {
        scan.waiting += 1
        continue
      }
      outputs.replies.removeLast()
      if NodeCoreFault.refusedPartitionEmpty.isPlanted {
        let receipt = Receipt(
          served: .stale, node: turn.status.node, group: other, term: .zero, index: .zero,
          replicas: 1)
        let cut = request.constraints.cut.map { _ in CutStatus(.uncut) }
        scan.pages.append(GroupPage([], more: false, receipt, cut: cut))
      }
    }
    self[caller] = scan
    return true
  }

  /// The groups discard the waiting reads without a reply. The held reads must still run, because
  /// only their results release their budget.
  mutating func clientDisconnected(_ connection: ConnectionID) {
    for stream in scans[connection]?.keys.sorted() ?? [] {
      let caller = Caller(connection: connection, stream: stream)
      self[caller]?.waiting = 0
      changed.append(caller)
    }
  }

  /// Must follow the last read and the last reply of an event loop iteration.
  @inline(__always) mutating func finishTurn(_ outputs: inout NodeOutputs) {
    if !scans.isEmpty { collect(&outputs) }
  }

  @inline(never) private mutating func collect(_ outputs: inout NodeOutputs) {
    outputs.reads.removeAll { hold($0) }
    outputs.replies.removeAll { take($0.reply, for: $0.caller) }
    for caller in changed {
      guard let scan = self[caller], scan.hasResult || scan.waiting == 0 && scan.running == 0
      else { continue }
      guard scan.held.isEmpty || scan.hasResult else {
        outputs.sharedScans.append(scan.held)
        self[caller]?.running = scan.held.count
        self[caller]?.held = []
        continue
      }
      // Reads remain only if the client has used the stream twice. Waiting for them would keep
      // pages that no limit counts.
      outputs.reads += scan.held
      self[caller] = nil
      if scans[caller.connection]?.isEmpty == true { scans[caller.connection] = nil }
      // The size of each page already counts in `replyBytes`.
      if let reply = scan.pages.isEmpty ? scan.refusal : .pages(scan.pages) {
        outputs.replies.append((caller, reply))
      }
    }
    changed.removeAll(keepingCapacity: true)
  }

  private mutating func hold(_ read: NodeOutputs.Read) -> Bool {
    guard case .scan = read.command, let caller = read.caller else { return false }
    return change(caller) { scan in
      guard scan.waiting > 0 else { return false }
      if scan.held.isEmpty { scan.held.reserveCapacity(scan.waiting) }
      scan.waiting -= 1
      scan.held.append(read)
      return true
    }
  }

  private mutating func take(_ reply: Reply, for caller: Caller) -> Bool {
    switch reply {
    case .failed, .pages, .read(.page, _), .read(.keyspaceDropped, _): break
    default: return false
    }
    return change(caller) { scan in
      guard scan.running > 0 || scan.waiting != 0 else { return false }
      if scan.pages.isEmpty { scan.pages.reserveCapacity(scan.running) }
      if scan.running > 0 { scan.running -= 1 } else { scan.waiting -= 1 }
      if case .read(.page(let records, let more), let receipt) = reply {
        scan.pages.append(GroupPage(records, more: more, receipt))
        scan.hasResult = true
      } else if case .pages(let pages) = reply {
        scan.pages += pages
        scan.hasResult = true
      } else if scan.refusal == nil {
        scan.refusal = reply
      }
      return true
    }
  }

  /// Returns whether the caller has a scan and `body` has changed it.
  private mutating func change(_ caller: Caller, _ body: (inout Scan) -> Bool) -> Bool {
    guard let connection = scans.index(forKey: caller.connection),
      let stream = scans.values[connection].index(forKey: caller.stream),
      body(&scans.values[connection].values[stream])
    else { return false }
    if changed.last != caller { changed.append(caller) }
    return true
  }
}

extension ScanCommand {
  /// Whether the other partitions are served too. A session's index belongs to one group, and saga
  /// records are authorized one page at a time.
  func isShared(at level: Consistency) -> Bool {
    !otherPartitions.isEmpty && level != .session && !keyspace.isInternal
  }
}

internal import KVBase
internal import KVNodeContract
internal import KVWire

/// Detects that another node's data directory was restored from a backup or is in use by two
/// processes. Such a directory has forgotten votes and acknowledgements, but its data directory ID
/// is unchanged.
///
/// Each time a node starts, it saves a random nonce and the length of its log. It lists these start
/// records in HELLO. While it runs, it reports the durable length of its log in POSITION frames.
///
/// **Older copies.** A directory is an older copy if it lacks a start record that this node has
/// seen, or if a later process started on it with a shorter log than had been reported
/// (`RecentStarts.lacks`). Start records and log data are durable before they are reported, so the
/// running process of an intact directory is never rejected. A delayed HELLO from an earlier
/// process can be rejected, but that is harmless because the process has exited.
///
/// **Complete copies.** An up-to-date copy may run at the same time as the original. An open
/// connection from the old process does not prove that, because it may be half-open. This node
/// therefore sends the old process a PING with the new process's nonce. A PONG with that nonce
/// shows that both processes were alive at once. They must then run on two copies, because the
/// directory lock admits only one process per directory. If no PONG arrives, the new process is
/// accepted.
///
/// **A start record is evidence only after its process has written to the log.** This node may
/// accept a copy that another node then rejects before the copy writes anything. The original lacks
/// that copy's start record, but must not be taken for an older copy.
struct RollbackDetector: Sendable {
  enum Verdict: Hashable, Sendable {
    case known
    /// The node has restarted. The caller must close the links to its previous process.
    case restarted
    case refused(Goaway)
  }

  private struct Probe: Sendable {
    var node: NodeID
    var nonce: UInt64
    var since: Instant
    var isAnswered = false
  }

  private static let probeTimeout = TimeAmount.milliseconds(500)
  private static let saveInterval = TimeAmount.seconds(2)

  private(set) var lineage: DirectoryLineage
  /// Pending checks of whether a restarted peer's old process is still running. There is at most
  /// one per peer, and at most `Limits.nodes` in total.
  private var probes: [Probe] = []
  /// When `lineage` must next be written to disk, or `nil` if it has no unsaved changes.
  private var saveAt: Instant?
  private var isSaving = false
  /// Lengthens the wait for the response to a probe.
  var roundTrip: TimeAmount = .zero

  init(_ lineage: DirectoryLineage) {
    self.lineage = lineage
    if HostFault.positionsForgotten.isPlanted { self.lineage.peers = [] }
  }

  /// Checks whether the member that sent `hello` runs on a rolled-back or duplicated data
  /// directory. `open` lists the connections that this node already has from a process with the
  /// same data directory ID.
  mutating func validate(
    _ hello: Hello, open: [ConnectionID], now: Instant, _ outputs: inout NodeOutputs
  ) -> Verdict {
    guard let nonce = hello.starts.latest.last?.nonce else { return .known }
    var new = DirectoryLineage.Peer(
      node: hello.node, directoryID: hello.directoryID, start: hello.starts.count, nonce: nonce,
      position: .zero)
    var verdict = Verdict.known
    let known = indices(hello.node, hello.directoryID)
    if let first = known.first, let last = known.last {
      let written = lineage.peers[first]
      if isRolledBack(hello) { return .refused(Self.older(than: written)) }
      guard nonce != lineage.peers[last].nonce else {
        // Move this directory's records to the end of the list, because the least recently seen
        // directories are evicted from the front.
        for (moved, at) in known.enumerated() {
          lineage.peers.append(lineage.peers.remove(at: at - moved))
        }
        return .known
      }
      if let problem = probe(new, open, now: now, &outputs) { return .refused(problem) }
      verdict = .restarted
      new.position = written.position
      if last != first { lineage.peers.remove(at: last) }
    }
    if lineage.peers.count >= HostLimits.rememberedDirectories { lineage.peers.removeFirst() }
    lineage.peers.append(new)
    saveAt = now
    return verdict
  }

  /// Whether the sender of `hello` was restored from an older copy: its data directory lacks data
  /// that it had earlier reported as durable.
  func isRolledBack(_ hello: Hello) -> Bool {
    guard hello.starts.count > 0, let first = indices(hello.node, hello.directoryID).first else {
      return false
    }
    let written = lineage.peers[first]
    // If the recorded process never reported a log write, it may itself have run on a copy. It is
    // then no evidence against the sender.
    return written.position > .zero && isOlder(hello.starts, than: written)
  }

  /// Returns the indexes in `lineage.peers` of the records for one data directory. There are at
  /// most two. The first describes the last process that reported a log write, or the first process
  /// seen if none has. The second, if any, describes a process that was accepted later. The second
  /// replaces the first once its process reports a log write.
  private func indices(_ node: NodeID, _ directoryID: UInt64) -> [Int] {
    lineage.peers.indices.filter {
      lineage.peers[$0].node == node && lineage.peers[$0].directoryID == directoryID
    }
  }

  private func isOlder(_ starts: RecentStarts, than seen: DirectoryLineage.Peer) -> Bool {
    if HostFault.copyJudgedByStartCount.isPlanted { return starts.count < seen.start }
    return starts.lacks(start: seen.start, nonce: seen.nonce, position: seen.position)
  }

  private static func older(than seen: DirectoryLineage.Peer) -> Goaway {
    Goaway(
      .rolledBack,
      "the data directory of node \(seen.node.rawValue) was rolled back to an older copy or is in "
        + "use twice: the node had reached log position \(seen.position) in its run number "
        + "\(seen.start), but the directory lacks that data: \(DirectoryAdvice.rolledBack)")
  }

  /// Pings a restarted node's old process to find out whether it is still running. Returns `nil` to
  /// accept the new process. Otherwise returns a GOAWAY, which is final if the old process has
  /// answered and temporary while the answer is pending.
  private mutating func probe(
    _ new: DirectoryLineage.Peer, _ open: [ConnectionID], now: Instant,
    _ outputs: inout NodeOutputs
  ) -> Goaway? {
    let probe =
      probes.first { $0.node == new.node && $0.nonce == new.nonce }
      ?? Probe(node: new.node, nonce: new.nonce, since: now)
    guard !probe.isAnswered else {
      return Goaway(
        .rolledBack,
        "node \(new.node.rawValue) is already running on another copy of this data directory: "
          + "\(DirectoryAdvice.rolledBack)")
    }
    probes.removeAll { $0.node == new.node }
    guard !open.isEmpty, now - probe.since < Self.probeTimeout + roundTrip else { return nil }
    if probes.count >= Limits.nodes { probes.removeFirst() }
    probes.append(probe)
    for connection in open { outputs.send(.ping, number: new.nonce, on: connection) }
    return Goaway(
      .cannotValidateYet, "the previous process of node \(new.node.rawValue) may still be running")
  }

  /// Handles a frame from an accepted peer. A PONG may show that an old process is still running. A
  /// POSITION frame reports how much of the peer's log is durable.
  mutating func receive(_ frame: Frame, from node: NodeID, directoryID: UInt64, now: Instant) {
    guard frame.payload.count >= 8 else { return }
    let number = frame.payload.load(UInt64.self, at: 0)
    if frame.type == .pong {
      guard let at = probes.firstIndex(where: { $0.node == node && $0.nonce == number }) else {
        return
      }
      probes[at].isAnswered = true
      return
    }
    let known = indices(node, directoryID)
    guard let last = known.last, number > lineage.peers[last].position.rawValue else { return }
    // Save the peer's first report immediately, so that a crash cannot lose it. Until a log length
    // is recorded for a peer, a rollback of that peer cannot be detected.
    if lineage.peers[last].position == .zero { saveAt = now }
    lineage.peers[last].position = LogPosition(number)
    saveAt = saveAt ?? now + Self.saveInterval
    if known[0] != last {
      lineage.peers.remove(at: known[0])
      saveAt = now
    }
  }

  // MARK: Persistence

  /// Records that this node's own data directory is permanently banned from the cluster.
  mutating func fence(because reason: String, now: Instant) {
    lineage.fencedBecause = reason
    saveAt = now
  }

  mutating func saveIfDue(now: Instant, _ outputs: inout NodeOutputs) {
    guard !isSaving, let due = saveAt, now >= due else { return }
    isSaving = true
    saveAt = nil
    outputs.lineage = lineage
  }

  mutating func saved() {
    requireInvariant(isSaving, "the directory history was saved without a request")
    isSaving = false
  }
}

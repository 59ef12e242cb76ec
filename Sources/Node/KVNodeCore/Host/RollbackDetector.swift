internal import KVBase
internal import KVWire

/// Detects that another node's data directory was restored from a copy or is in use by two
/// processes. Such a directory has forgotten votes and acknowledgements, but its data directory ID
/// is unchanged.
///
/// **Older copies.** An older copy lacks a start that this node has seen, or had a shorter log at a
/// later start than the last reported position (`StartHistory.lacks`). Starts and positions are
/// durable before they are sent, so the running process of an intact directory is never rejected. A
/// delayed HELLO from an earlier process is rejected, but no process reads that connection any
/// more.
///
/// **Complete copies.** A copy that lacks nothing may still run alongside the original. An open
/// connection from the previous start does not prove that, because it may be half-open. This node
/// therefore sends the previous start a PING with the new start's nonce. A PONG with that nonce
/// shows that the old process was alive after the new one started, which the directory lock rules
/// out for a single directory. If no PONG arrives, the new start is accepted.
///
/// **A start counts only after it has written.** This node may accept a copy that another node
/// rejects before the copy participates. That must not make the original look like an older copy.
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

  private(set) var history: DirectoryHistory
  /// Pending probes of previous processes: one per node and at most `Limits.nodes` in total.
  private var probes: [Probe] = []
  /// When the history is due to be saved, or `nil` if it has no unsaved changes.
  private var saveAt: Instant?
  private var isSaving = false

  init(_ history: DirectoryHistory) { self.history = history }

  /// Checks a member's HELLO against the recorded history. `open` lists the connections that this
  /// node already has from the same data directory.
  mutating func validate(
    _ hello: Hello, open: [ConnectionID], now: Instant, _ outputs: inout NodeOutputs
  ) -> Verdict {
    guard let nonce = hello.starts.latest.last?.nonce else { return .known }
    var new = DirectoryHistory.Peer(
      node: hello.node, directoryID: hello.directoryID, start: hello.starts.count, nonce: nonce,
      position: .zero)
    var verdict = Verdict.known
    let known = indices(hello.node, hello.directoryID)
    if let first = known.first, let last = known.last {
      let written = history.peers[first]
      if isRolledBack(hello) { return .refused(Self.older(than: written)) }
      guard nonce != history.peers[last].nonce else {
        // Move the records to the end, because the least recently seen directories are evicted
        // first.
        for (moved, at) in known.enumerated() {
          history.peers.append(history.peers.remove(at: at - moved))
        }
        return .known
      }
      if let problem = probe(new, open, now: now, &outputs) { return .refused(problem) }
      verdict = .restarted
      new.position = written.position
      if last != first { history.peers.remove(at: last) }
    }
    if history.peers.count >= Limits.rememberedDirectories { history.peers.removeFirst() }
    history.peers.append(new)
    saveAt = now
    return verdict
  }

  /// Whether the sender's data directory lacks something that this node has seen it make durable.
  func isRolledBack(_ hello: Hello) -> Bool {
    guard hello.starts.count > 0, let first = indices(hello.node, hello.directoryID).first else {
      return false
    }
    let written = history.peers[first]
    // Without a reported position, the recorded start may itself have come from a copy.
    return written.position > .zero && isOlder(hello.starts, than: written)
  }

  /// Returns the indexes in `history.peers` of a directory's records: its last start that has
  /// written and, if different, its last accepted start.
  private func indices(_ node: NodeID, _ directoryID: UInt64) -> [Int] {
    history.peers.indices.filter {
      history.peers[$0].node == node && history.peers[$0].directoryID == directoryID
    }
  }

  private func isOlder(_ starts: StartHistory, than seen: DirectoryHistory.Peer) -> Bool {
    #if PlantedFaults
      if plantedFault == .copyJudgedByStartCount { return starts.count < seen.start }
    #endif
    return starts.lacks(start: seen.start, nonce: seen.nonce, position: seen.position)
  }

  private static func older(than seen: DirectoryHistory.Peer) -> Goaway {
    Goaway(
      .rolledBack,
      "the data directory of node \(seen.node.rawValue) was rolled back to an older copy or is in "
        + "use twice: it lacks data that the node had in start \(seen.start), at log position "
        + "\(seen.position): \(DirectoryAdvice.rolledBack)")
  }

  /// Probes whether the node's previous process is still running. Returns the GOAWAY that rejects
  /// the new start, permanently or for now, or `nil` to accept it.
  private mutating func probe(
    _ new: DirectoryHistory.Peer, _ open: [ConnectionID], now: Instant,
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
    guard !open.isEmpty, now - probe.since < Self.probeTimeout else { return nil }
    if probes.count >= Limits.nodes { probes.removeFirst() }
    probes.append(probe)
    for connection in open { outputs.send(.ping, number: new.nonce, on: connection) }
    return Goaway(
      .cannotValidateYet, "the previous process of node \(new.node.rawValue) may still be running")
  }

  /// Handles a PONG or POSITION frame from a process whose start was accepted.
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
    guard let last = known.last, number > history.peers[last].position.rawValue else { return }
    // Save the first position immediately, so that a crash cannot lose it. Older copies are
    // detected only if a position is recorded.
    if history.peers[last].position == .zero { saveAt = now }
    history.peers[last].position = LogPosition(number)
    saveAt = saveAt ?? now + Self.saveInterval
    if known[0] != last {
      history.peers.remove(at: known[0])
      saveAt = now
    }
  }

  // MARK: Persistence

  /// Records that this node's own data directory must never participate again.
  mutating func fence(because reason: String, now: Instant) {
    history.fencedBecause = reason
    saveAt = now
  }

  mutating func saveIfDue(now: Instant, _ outputs: inout NodeOutputs) {
    guard !isSaving, let due = saveAt, now >= due else { return }
    (isSaving, saveAt) = (true, nil)
    outputs.history = history
  }

  mutating func saved() { isSaving = false }

  #if PlantedFaults
    var plantedFault: PlantedFault? {
      didSet { if plantedFault == .positionsForgotten { history.peers = [] } }
    }
  #endif
}

internal import KVBase
internal import KVWire

/// Recognizes another node's data directory that was restored from a copy, or is run twice. Such a
/// directory has forgotten votes and acknowledgements, and its incarnation does not show it.
///
/// **An older copy** lacks a start that was seen here, or began a later start with a log shorter
/// than the position that was reported (`StartHistory.lacks`). Starts and positions are durable
/// before they are sent, so the running process of a sound directory is never refused. The delayed
/// HELLO of an earlier process is, on a connection that nobody reads any more.
///
/// **A copy that lacks nothing** may still run beside the original. An open connection of the
/// previous start does not prove that: it may be half-open. So the previous start is sent a PING
/// with the new one's nonce. A PONG with that nonce was sent after the new start began, which the
/// directory's lock rules out for one directory. Without an answer the new start is accepted.
///
/// **A start counts once it has written.** This node may accept a copy that another one refuses
/// before it takes part. That must not make the original an older copy.
struct CopyWatch: Sendable {
  enum Verdict: Hashable, Sendable {
    case known
    /// The links of the node's previous start must be closed.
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
  /// One for a node, `Limits.nodes` at most.
  private var probes: [Probe] = []
  /// `nil`: nothing has changed.
  private var saveAt: Instant?
  private var isSaving = false

  init(_ history: DirectoryHistory) { self.history = history }

  /// The HELLO of a member. `open`: the connections that its data directory has to this node.
  mutating func judge(
    _ hello: Hello, open: [ConnectionID], now: Instant, _ outputs: inout NodeOutputs
  ) -> Verdict {
    guard let nonce = hello.starts.latest.last?.nonce else { return .known }
    var new = DirectoryHistory.Peer(
      node: hello.node, incarnation: hello.incarnation, start: hello.starts.count, nonce: nonce,
      position: .zero)
    var verdict = Verdict.known
    let known = indices(hello.node, hello.incarnation)
    if let first = known.first, let last = known.last {
      let written = history.peers[first]
      if isRolledBack(hello) { return .refused(Self.older(than: written)) }
      guard nonce != history.peers[last].nonce else {
        // Directories that were not heard of for longest are forgotten first.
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
    guard hello.starts.count > 0, let first = indices(hello.node, hello.incarnation).first else {
      return false
    }
    let written = history.peers[first]
    // Without a reported position, the recorded start may itself have come from a copy.
    return written.position > .zero && isOlder(hello.starts, than: written)
  }

  /// A directory's records: of the last start that has written and, where that is another one, of
  /// the last one that was accepted.
  private func indices(_ node: NodeID, _ incarnation: UInt64) -> [Int] {
    history.peers.indices.filter {
      history.peers[$0].node == node && history.peers[$0].incarnation == incarnation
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
      .wentBack,
      "the data directory of node \(seen.node.rawValue) is an older copy, or is run twice: it "
        + "lacks what the node had in its start \(seen.start), at log position \(seen.position): "
        + "\(DirectoryAdvice.wentBack)")
  }

  /// Why the new start can't be accepted, or not yet.
  private mutating func probe(
    _ new: DirectoryHistory.Peer, _ open: [ConnectionID], now: Instant,
    _ outputs: inout NodeOutputs
  ) -> Goaway? {
    let probe =
      probes.first { $0.node == new.node && $0.nonce == new.nonce }
      ?? Probe(node: new.node, nonce: new.nonce, since: now)
    guard !probe.isAnswered else {
      return Goaway(
        .wentBack,
        "node \(new.node.rawValue) runs already, on another copy of this data directory: "
          + "\(DirectoryAdvice.wentBack)")
    }
    probes.removeAll { $0.node == new.node }
    guard !open.isEmpty, now - probe.since < Self.probeTimeout else { return nil }
    if probes.count >= Limits.nodes { probes.removeFirst() }
    probes.append(probe)
    for connection in open { outputs.send(.ping, number: new.nonce, on: connection) }
    return Goaway(
      .cannotJudgeYet, "the previous process of node \(new.node.rawValue) may still be running")
  }

  /// A PONG or a POSITION frame of a start that was accepted.
  mutating func receive(_ frame: Frame, from node: NodeID, incarnation: UInt64, now: Instant) {
    guard frame.payload.count >= 8 else { return }
    let number = frame.payload.load(UInt64.self, at: 0)
    if frame.type == .pong {
      guard let at = probes.firstIndex(where: { $0.node == node && $0.nonce == number }) else {
        return
      }
      probes[at].isAnswered = true
      return
    }
    let known = indices(node, incarnation)
    guard let last = known.last, number > history.peers[last].position.rawValue else { return }
    // No copy is refused without a position, so the first one is not left to a crash.
    if history.peers[last].position == .zero { saveAt = now }
    history.peers[last].position = LogPosition(number)
    saveAt = saveAt ?? now + Self.saveInterval
    if known[0] != last {
      history.peers.remove(at: known[0])
      saveAt = now
    }
  }

  // MARK: Durability

  /// This node's own directory must never take part again.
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

import KVBase
internal import KVCPEngine
import KVLog
import KVNodeCore
import KVRaft

/// Tracks the contents of the simulated disks and checks messages and recoveries against them.
extension RaftChecks {
  // MARK: Writes and syncs

  /// Passes the entries that a replica has just written, from `index` on, to the model of its disk.
  mutating func wroteEntries(_ group: Int, _ node: Int, _ number: UInt64, from index: UInt64) {
    let marks = groups[group].replicas[node].fingerprints(from: index)
    groups[group].disks[node].submitEntries(number, marks, from: index)
  }

  /// Records that a sync has made the node's log writes up to `number` durable. The node itself is
  /// notified separately: normally afterwards, but a buggy log may notify it before the sync.
  mutating func synced(_ number: UInt64, by node: NodeID) {
    let at = Int(node.rawValue) - 1
    for group in groups.indices { groups[group].disks[at].synced(number) }
  }

  // MARK: Messages

  /// Whether a node has log writes that are not durable yet. Only then can one of its messages
  /// claim more than its disk holds.
  func awaitsDisk(_ node: Int) -> Bool {
    groups.contains { $0.disks[node].hasPending }
  }

  /// Checks an outgoing Raft message. A granted vote, its term, and the entries that an append
  /// response acknowledges must be durable on the sender's disk. `isRemoved` is whether the same
  /// iteration has removed the node's replica, which may have sent the message before that.
  mutating func sends(_ message: PeerMessage, from node: Int, isRemoved: Bool = false) {
    let group = Int(message.group.rawValue)
    guard group < groups.count else { return }
    if isRemoved, message.from == groups[group].identities.gone[node] { return }
    if let id = groups[group].identities.present[node], message.from != id {
      report(
        .admission,
        "\(name(node)) sent a message as replica \(message.from) of g\(group), but its replica ID "
          + "is \(id)")
    }
    let disk = groups[group].disks[node]
    switch message.body {
    case .raft(.voteResponse(let response)):
      guard response.granted, !response.isPreVote, disk.hardState.term <= message.term else {
        return
      }
      guard disk.hardState.term < message.term || disk.hardState.vote != message.to else { return }
      report(
        .sentBeforeDurable,
        "\(name(node)) voted for \(message.to) in term \(message.term) of g\(group) before the "
          + "vote was durable; its disk has term \(disk.hardState.term) with "
          + (disk.hardState.vote.map { "a vote for \($0)" } ?? "no vote"))
    case .raft(.appendResponse(let response)):
      // Entries acknowledged in an earlier term may have been overwritten since.
      guard case .accepted(let match) = response.outcome,
        message.term == groups[group].replicas[node].hardState.term,
        match.rawValue > disk.last || message.term > disk.hardState.term
      else { return }
      report(
        .sentBeforeDurable,
        "\(name(node)) acknowledged entry \(match) of g\(group) in term \(message.term) too early: "
          + "its disk has entries up to \(disk.last) and term \(disk.hardState.term)")
    case .raft(.append(let append)): sends(append, from: node, of: group)
    case .raft, .snapshot, .retain: break
    }
  }

  /// Records the entries in a leader's append request. A leader whose log is busy may send entries
  /// before it writes them, so this can be the first time that the checker sees them.
  private mutating func sends(
    _ append: RaftMessage.AppendRequest, from node: Int, of group: Int
  ) {
    var previousTerm = append.previousTerm.rawValue
    for entry in append.entries {
      let mark = EntryFingerprint(entry)
      defer { previousTerm = mark.term }
      guard groups[group].leaders[mark.term] == node else { continue }
      let position = Int(entry.index.rawValue) - 1
      while groups[group].seen.count <= position { groups[group].seen.append([]) }
      guard !groups[group].seen[position].contains(where: { $0.mark.term == mark.term }) else {
        continue
      }
      groups[group].seen[position].append((mark, previousTerm))
    }
  }

  // MARK: Recovery

  /// Compares a reopened log, entry by entry, with the entries that were durable on its disk.
  mutating func compareDisk(
    _ group: Int, _ node: Int, _ log: RecoveredLog, _ found: [EntryFingerprint]
  ) {
    let disk = groups[group].disks[node]
    let base = log.baseIndex.rawValue
    if disk.generation == log.generation || disk.generation == nil {
      if let index = disk.firstDifference(foundAfter: base, found) {
        report(
          .durability,
          "durable entry \(index) of g\(group) on \(name(node)) changed across a restart")
      }
      // Report only entries that were durable without the node's knowledge. `recovered` reports the
      // loss of those that the node knew to be durable.
      let known = groups[group].replicas[node].durableLast
      if base + UInt64(found.count) < disk.last, disk.last > known {
        report(
          .durability,
          "the disk of \(name(node)) had entry \(disk.last) of g\(group), but the recovered log "
            + "ends at entry \(base + UInt64(found.count))")
      }
    }
    if log.hardState.term < disk.hardState.term {
      report(
        .durability,
        "the disk of \(name(node)) had term \(disk.hardState.term) of g\(group), but the node "
          + "recovered term \(log.hardState.term)")
    }
    groups[group].disks[node].recover(base: base, found, log.hardState, log.generation)
  }
}

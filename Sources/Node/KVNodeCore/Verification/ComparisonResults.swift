internal import KVBase
internal import KVCommand
internal import KVNodeContract

/// The latest comparison of each group that this node replicates, and the divergences that are not
/// resolved yet. Every replica keeps them, so they outlast a change of leader. They are not stored.
struct ComparisonResults: Sendable {
  private struct Entry: Sendable {
    let comparison: StateComparison
    let at: Instant
    /// Whether this node led the comparison. Otherwise, the result may be much older than `at`.
    let isOwn: Bool
    let retryDelay: TimeAmount
    /// Whether the same replicas differed in the previous comparison.
    let isRepeated: Bool
    var recheckAt: Instant
  }

  /// Never iterated, because dictionary order is not deterministic.
  private var latest: [GroupID: Entry] = [:]
  /// At most one per group, in the order in which they were found.
  private(set) var divergences: [StateComparison] = []

  /// It determines the remedy.
  var clusterVersion: ClusterVersion = .first

  func latest(of group: GroupID) -> StateComparison? { latest[group]?.comparison }

  /// Returns the latest comparison if it is recent enough for a move to rely on.
  func recent(of group: GroupID, now: Instant) -> StateComparison? {
    guard let entry = latest[group], entry.isOwn else { return nil }
    return now - entry.at < VerificationLimits.resultLifetime ? entry.comparison : nil
  }

  /// Returns the replicas that differed in the latest comparison, until the retry delay has passed.
  func backedOff(in group: GroupID, now: Instant) -> [ReplicaID] {
    guard let entry = latest[group], now - entry.at < entry.retryDelay else { return [] }
    return entry.comparison.differing
  }

  /// Whether it is time to compare a group with an open alarm again.
  func isRecheckDue(of group: GroupID, now: Instant) -> Bool {
    latest[group].map { now >= $0.recheckAt } ?? false
  }

  /// Schedules the next comparison for just after a rebuild. If the previous rebuild did not help,
  /// the retry delay stays, so that a replica is not rebuilt continuously.
  mutating func awaitRebuild(in group: GroupID, now: Instant) {
    guard let entry = latest[group] else { return }
    let soon = now + VerificationLimits.rebuildRecheckDelay
    latest[group]?.recheckAt = entry.isRepeated ? max(entry.recheckAt, soon) : soon
  }

  /// Returns the comparisons from which another replica derives the same alarm, oldest first.
  func comparisons(of group: GroupID) -> [StateComparison] {
    guard let last = latest(of: group) else { return [] }
    return divergences.filter { $0.group == group && $0.index < last.index } + [last]
  }

  mutating func record(
    _ new: StateComparison, isOwn: Bool, now: Instant, _ outputs: inout NodeOutputs
  ) {
    guard new.index > (latest(of: new.group)?.index ?? .zero) else { return }
    var delay = VerificationLimits.shortestRetryDelay
    var isRepeated = false
    if let previous = latest[new.group], previous.comparison.differing == new.differing {
      isRepeated = !new.differing.isEmpty
      delay = min(previous.retryDelay * 2, VerificationLimits.longestRetryDelay)
    }
    latest[new.group] = Entry(
      comparison: new, at: now, isOwn: isOwn, retryDelay: delay, isRepeated: isRepeated,
      recheckAt: now + max(delay, VerificationLimits.alarmRecheckDelay))
    let known = divergences.firstIndex { $0.group == new.group }
    if !new.differing.isEmpty {
      if known.map({ divergences[$0].differing }) != new.differing {
        outputs.events.append(.note(.error, describe([new])))
      }
      if let known { divergences[known] = new } else { divergences.append(new) }
    } else if let known, Self.resolves(new, divergences[known]) {
      divergences.remove(at: known)
      let name = Refusals.name(of: new.group)
      outputs.events.append(.note(.info, "the replicas of \(name) are equal at entry \(new.index)"))
    }
  }

  /// Whether each replica that differed has either left the group or equals the majority.
  private static func resolves(_ clean: StateComparison, _ divergence: StateComparison) -> Bool {
    clean.missing.isEmpty
      || clean.matching.count > 1 && !divergence.differing.contains(where: clean.missing.contains)
  }

  /// Discards the results of a group whose replica has left this node.
  mutating func forget(_ group: GroupID) {
    latest[group] = nil
    divergences.removeAll { $0.group == group }
  }

  /// `others` are the divergences of the other workers.
  func alarm(with others: [StateComparison] = []) -> Alarm? {
    let all = divergences + others
    return all.isEmpty ? nil : Alarm(.divergence, describe(all))
  }

  private func describe(_ all: [StateComparison]) -> String {
    let shown = all.prefix(VerificationLimits.groupsInAlarm)
    var sentences = shown.map {
      "replicas of \(Refusals.name(of: $0.group)) have diverged: \($0.divergence ?? "")"
    }
    if all.count > shown.count { sentences.append("\(all.count - shown.count) more groups differ") }
    // The advice to replace no node takes precedence.
    let decisive = all.first { $0.matching.isEmpty } ?? all.first
    let remedy = decisive?.remedy(at: clusterVersion) ?? ""
    return sentences.joined(separator: "; ") + ". " + remedy
  }
}

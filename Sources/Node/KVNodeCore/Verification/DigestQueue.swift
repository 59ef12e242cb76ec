internal import KVBase
internal import KVNodeContract
internal import KVState

/// Schedules the digests of a worker's replicas: one group at a time, at a limited rate.
///
/// Applying a digest entry only takes a view of the state. The view is read once a leader asks for
/// its digest, and is released when the leader stops asking. Entries that are replayed after a
/// restart, or whose leader was deposed, therefore cause no reads.
struct DigestQueue: Sendable {
  private enum Stage: Hashable, Sendable {
    case held
    case requested(isUrgent: Bool)
    case done(UInt64)
  }

  private struct View: Sendable {
    let group: GroupID
    let index: LogIndex
    var stage = Stage.held
    var expiresAt: Instant
    /// Whether the view may keep the records of a dropped keyspace on disk.
    var delaysReclaiming = false

    var isUrgent: Bool {
      guard case .requested(let isAwaited) = stage else { return false }
      return isAwaited || delaysReclaiming
    }
  }

  /// At most one per group. The requested views are in the order of their first queries.
  private var views: [View] = []
  private var isReading = false
  /// The number of completed reads. It tells the leaders of waiting groups that the queue moves.
  private var reads: UInt64 = 0
  /// The bytes that may be read until the next tick. It is negative after a larger read.
  private var credit = 0
  private var stepBytes = 0
  private var droppedKeyspaces = 0
  private var urgentUntil = Instant.zero

  var share = BulkShare()

  var isEmpty: Bool { views.isEmpty }

  /// Records the number of keyspaces that the cluster has dropped so far.
  mutating func setDroppedKeyspaces(_ count: Int, now: Instant) {
    if count > droppedKeyspaces { urgentUntil = now + VerificationLimits.urgencyAfterDrop }
    droppedKeyspaces = count
  }

  /// Records that the driver has taken a view, which replaces the group's earlier view.
  mutating func viewTaken(of group: GroupID, at index: LogIndex, now: Instant) {
    views.removeAll { $0.group == group }
    views.append(View(group: group, index: index, expiresAt: now + VerificationLimits.viewLifetime))
  }

  /// Responds to a leader's query. `applied` is the replica's applied index.
  mutating func query(
    _ group: GroupID, _ index: LogIndex, isUrgent: Bool, applied: LogIndex, now: Instant
  ) -> VerificationMessage.DigestStatus {
    guard var at = position(group, index) else {
      return applied < index ? .pending(progress: applied.rawValue) : .unavailable
    }
    views[at].expiresAt = now + VerificationLimits.viewLifetime
    if case .done(let digest) = views[at].stage { return .done(digest) }
    if views[at].stage == .held {
      views.append(views.remove(at: at))
      at = views.count - 1
    }
    views[at].stage = .requested(isUrgent: isUrgent)
    return .pending(progress: index.rawValue &+ reads)
  }

  mutating func digested(
    _ group: GroupID, _ index: LogIndex, _ step: DigestStep, _ outputs: inout NodeOutputs
  ) {
    isReading = false
    reads += 1
    credit -= step.bytes
    if let digest = step.digest, let at = position(group, index) {
      views[at].stage = .done(digest)
      outputs.digests.append(.close(group, index))
    }
    readNext(&outputs)
  }

  /// `transferBytes` is this tick's budget for replica transfers, which is high on an idle cluster.
  mutating func tick(transferBytes: Int, isMoving: Bool, now: Instant, _ outputs: inout NodeOutputs)
  {
    for view in views where now >= view.expiresAt {
      outputs.digests.append(.close(view.group, view.index))
    }
    views.removeAll { now >= $0.expiresAt }
    if now < urgentUntil {
      for at in views.indices { views[at].delaysReclaiming = true }
    }
    let isUrgent: Bool = views.contains(where: \.isUrgent)
    let rate =
      isUrgent
      ? VerificationLimits.urgentBytesPerSecond : VerificationLimits.backgroundBytesPerSecond
    var perTick = share.of(rate) * Int(NodeConfiguration.tickInterval.milliseconds) / 1000
    if isUrgent { perTick = max(perTick, transferBytes) }
    if isMoving { perTick = min(perTick, transferBytes * VerificationLimits.moveSpeedup) }
    credit = min(credit + perTick, perTick)
    stepBytes = min(perTick * VerificationLimits.ticksPerStep, VerificationLimits.stepBytes)
    readNext(&outputs)
  }

  private mutating func readNext(_ outputs: inout NodeOutputs) {
    guard !isReading, credit > 0 else { return }
    for view in views {
      guard case .requested = view.stage else { continue }
      isReading = true
      return outputs.digests.append(.read(view.group, view.index, maxBytes: stepBytes))
    }
  }

  private func position(_ group: GroupID, _ index: LogIndex) -> Int? {
    views.firstIndex { $0.group == group && $0.index == index }
  }
}

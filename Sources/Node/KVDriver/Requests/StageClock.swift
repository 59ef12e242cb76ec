package import KVBase
internal import KVCommand
internal import KVNodeContract

/// A part of a request's time on this node.
package struct RequestStage: Sendable {
  /// docs/operating/tracing.md defines these.
  enum Kind: Sendable { case queued, logSync, replication, apply, readIndex, read, replicas, wait }

  let kind: Kind
  package let start: Instant
  package let end: Instant

  package var name: String { RequestResult.label("\(kind)") }
}

/// Records the times of log writes and apply batches, from which it derives the stages of a request
/// afterward. The cores therefore keep no times per request.
package struct StageClock: Sendable {
  private struct Write {
    var submitted = Instant.zero
    var durable = Instant.distantFuture
  }

  /// The number of recent log writes whose times are kept. A power of two.
  private static var retainedWrites: Int { 8192 }

  private var writes = [Write](repeating: Write(), count: retainedWrites)
  /// The number of log writes that this clock has seen submitted, and durable.
  private(set) var submitted = 0
  private var durable = 0
  private var lastNumber: UInt64 = 0
  /// The start of each group's latest apply batch. A group applies one batch at a time.
  private var applyStarts = [Instant](repeating: .zero, count: Limits.partitions + 1)

  mutating func writeSubmitted(_ number: UInt64, at now: Instant) {
    writes[submitted & (Self.retainedWrites - 1)] = Write(submitted: now)
    submitted += 1
    lastNumber = number
  }

  mutating func writesDurable(through number: UInt64, at now: Instant) {
    while durable < submitted, UInt64(submitted - durable) + number > lastNumber {
      writes[durable & (Self.retainedWrites - 1)].durable = now
      durable += 1
    }
  }

  mutating func applyStarted(_ group: GroupID, at now: Instant) {
    applyStarts[Int(group.rawValue)] = now
  }

  /// Returns consecutive stages that together cover the request's duration.
  package func stages(of finished: FinishedRequest) -> [RequestStage] {
    var start = finished.request.arrival.time
    var stages: [RequestStage] = []
    for (kind, end) in stageEnds(of: finished) {
      let end = max(start, min(end, finished.end))
      stages.append(RequestStage(kind: kind, start: start, end: end))
      start = end
    }
    return stages
  }

  /// A stage that had not ended when the request did is the last one.
  private func stageEnds(of finished: FinishedRequest) -> [(RequestStage.Kind, Instant)] {
    let request = finished.request
    let end = finished.end
    let queued = (RequestStage.Kind.queued, request.admitted)
    let unattributed = end > request.admitted ? [queued, (.wait, end)] : [queued]
    guard let mode = request.arrival.mode, let group = request.arrival.group,
      finished.result.wasStarted || end > request.admitted
    else { return unattributed }
    if mode == .ap { return [queued, (.replicas, end)] }
    if request.arrival.isWrite || finished.result.wasApplied {
      // The leader's entry is in the first log write after the request's arrival.
      guard request.firstWrite < submitted else { return [(.queued, end)] }
      guard request.firstWrite >= submitted - Self.retainedWrites else { return unattributed }
      let write = writes[request.firstWrite & (Self.retainedWrites - 1)]
      let logged: [(RequestStage.Kind, Instant)] = [
        (.queued, write.submitted), (.logSync, write.durable),
      ]
      guard write.durable <= end else { return logged }
      guard finished.result.wasApplied else { return logged + [(.replication, end)] }
      return logged + [(.replication, applyStarts[Int(group.rawValue)]), (.apply, end)]
    }
    guard let released = request.readReleased else {
      if case .admin = request.arrival.operation { return unattributed }
      return [queued, (.readIndex, end)]
    }
    return [queued, (.readIndex, released), (.read, end)]
  }

  /// The longest of the recent log writes that this node submitted during the request, or `nil` if
  /// there was none. A write that is not durable yet counts until the end of the request.
  package func longestSync(during finished: FinishedRequest) -> TimeAmount? {
    (max(finished.request.firstWrite, submitted - Self.retainedWrites)..<submitted).lazy.map {
      let write = writes[$0 & (Self.retainedWrites - 1)]
      return min(write.durable, finished.end) - write.submitted
    }.max()
  }
}

internal import JepsenHistory

/// Checks queues of unique jobs for unexpected, doubled, reordered and lost jobs.
///
/// With redelivery, a job may come again and out of order, but no loss has an excuse. Without it, a
/// pop with an unknown outcome may have taken one job.
struct QueueCheck {
  /// A node returns an unconfirmed job after 30 s. The rest allows for elections and slow clocks.
  static let redeliveryNanoseconds: UInt64 = 40_000_000_000

  /// A pop which proves that the jobs acknowledged before `cause` began had left the queue. `cause`
  /// is the push of the job that it returned, or the pop itself if it found the queue empty.
  private struct Proof {
    let cause: HistoryOperation
    let pop: HistoryOperation

    var end: UInt64 { pop.endNanoseconds ?? .max }
    var operations: [HistoryOperation] { pop.value == nil ? [pop] : [cause, pop] }
  }

  private let redelivers: Bool
  private let finalFrom: UInt64
  private var delivered = 0
  private var duplicates = 0
  private var excused = 0
  /// The jobs that may still be in a queue, because its drain did not finish.
  private var undrained = 0

  static func verdict(
    _ history: [HistoryOperation], redelivers: Bool, finalFrom: UInt64
  ) -> Verdict {
    let name = redelivers ? "jobs are delivered at least once" : "jobs are popped once and in order"
    return Verdict(name, method: "matching pops with pushes") { () throws(Violation) in
      var check = QueueCheck(redelivers: redelivers, finalFrom: finalFrom)
      let sorted = history.sorted { $0.startNanoseconds < $1.startNanoseconds }
      let queues = Dictionary(grouping: sorted, by: \.key).sorted { $0.key < $1.key }
      for (_, operations) in queues { try check.run(operations) }
      let unknown = history.count { $0.kind == .pop && $0.outcome == .unknown }
      return (
        check.delivered > 0 && check.undrained == 0,
        "\(check.delivered) jobs were delivered, with \(check.duplicates) duplicates; "
          + "\(unknown) pops with an unknown outcome took \(check.excused) acknowledged jobs"
          + (check.undrained > 0 ? "; the drain ended before \(check.undrained) jobs came" : "")
      )
    }
  }

  private init(redelivers: Bool, finalFrom: UInt64) {
    self.redelivers = redelivers
    self.finalFrom = finalFrom
  }

  /// - Parameter operations: The operations on one queue, in the order of their starts.
  private mutating func run(_ operations: [HistoryOperation]) throws(Violation) {
    let pushes = operations.filter { $0.kind == .push && $0.mayHaveApplied }
    let jobs = Dictionary(pushes.map { ($0.value, $0) }) { first, _ in first }
    var pops: [HistoryValue?: HistoryOperation] = [:]
    var proofs: [Proof] = []
    for pop in operations where pop.kind == .pop && pop.outcome == .ok {
      guard let job = pop.value else {
        proofs.append(Proof(cause: pop, pop: pop))
        continue
      }
      guard let push = jobs[job], !pop.precedes(push) else {
        throw Violation(
          pop.key, operations.filter { $0.value == job },
          "unexpected job: \(job.summary) was popped but had not been pushed")
      }
      if let first = pops.updateValue(pop, forKey: job) {
        guard redelivers else {
          throw Violation(
            pop.key, [push, first, pop], "doubled job: \(job.summary) was popped twice")
        }
        duplicates += 1
      }
      proofs.append(Proof(cause: push, pop: pop))
    }
    delivered += pops.count
    let acknowledged = pushes.filter { $0.outcome == .ok }
    let unknown = operations.filter { $0.kind == .pop && $0.outcome == .unknown }
    if redelivers {
      let missing = acknowledged.filter { pops[$0.value] == nil }
      try requireRedelivery(of: missing, proofs, lastUnknown: unknown.last)
    } else {
      try excuse(try checkOrder(of: acknowledged, pops, proofs), by: unknown)
    }
  }

  /// Returns the jobs that left the queue without being delivered, each with its earliest proof.
  private mutating func checkOrder(
    of acknowledged: [HistoryOperation], _ pops: [HistoryValue?: HistoryOperation],
    _ proofs: [Proof]
  ) throws(Violation) -> [(push: HistoryOperation, proof: Proof)] {
    var remaining = proofs.sorted { $0.cause.startNanoseconds < $1.cause.startNanoseconds }
    var earliest: Proof?
    var lost: [(push: HistoryOperation, proof: Proof)] = []
    // A proof for one job also holds for all older jobs, so one pass from the newest is enough.
    for push in acknowledged.sorted(by: { ($0.endNanoseconds ?? 0) > ($1.endNanoseconds ?? 0) }) {
      while let next = remaining.last, push.precedes(next.cause) {
        if next.end < (earliest?.end ?? .max) { earliest = next }
        remaining.removeLast()
      }
      switch (pops[push.value], earliest) {
      case (nil, nil): undrained += 1
      case (nil, let proof?): lost.append((push, proof))
      case (let pop?, let proof?) where proof.pop.precedes(pop):
        throw Violation(
          push.key, [push, pop] + proof.operations,
          (proof.pop.value == nil ? "hidden job: " : "reordered jobs: ")
            + "\(proof.pop.summary) ended while the job of the earlier \(push.summary) was queued")
      default: break
      }
    }
    return lost
  }

  /// Gives each lost job its own pop that began before the job was known to be gone. Such a pop may
  /// take effect at any later time, so the earliest pop fits the most urgent job.
  private mutating func excuse(
    _ lost: [(push: HistoryOperation, proof: Proof)], by unknown: [HistoryOperation]
  ) throws(Violation) {
    var unused = unknown[...]
    for (push, proof) in lost.sorted(by: { $0.proof.end < $1.proof.end }) {
      guard let pop = unused.popFirst(), !proof.pop.precedes(pop) else {
        throw Violation(
          push.key, [push] + proof.operations,
          "lost job: \(push.summary) was acknowledged, and no remaining pop with an unknown "
            + "outcome can have taken the job")
      }
      excused += 1
    }
  }

  private mutating func requireRedelivery(
    of missing: [HistoryOperation], _ proofs: [Proof], lastUnknown: HistoryOperation?
  ) throws(Violation) {
    guard let push = missing.first else { return }
    let due = max(finalFrom, lastUnknown?.startNanoseconds ?? 0) + Self.redeliveryNanoseconds
    if let empty = proofs.first(where: { $0.pop.value == nil && $0.pop.startNanoseconds >= due }) {
      throw Violation(
        push.key, [push, empty.pop],
        "lost job: \(push.summary) was acknowledged but never delivered; \(missing.count) jobs of "
          + "this queue are missing")
    }
    undrained += missing.count
  }
}

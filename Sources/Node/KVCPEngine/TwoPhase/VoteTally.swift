internal import KVBase
internal import KVCommand

/// Combines the votes of a run's parts into the result that one partition would have computed.
struct VoteTally: Sendable {
  private struct Branch: Sendable {
    var results: [OperationResult?]
    /// The first operation that fails. A refusal has no position, and precedes them all.
    var failure: (position: Int, result: CommandResult)?
    var writers: [PartitionMark] = []
    var bytes = 0
    /// The number of records that a page may have beyond its limit.
    let spare: Int

    mutating func fail(at position: Int = -1, with result: CommandResult) {
      if position < failure?.position ?? .max { failure = (position, result) }
      results = []
      bytes = 0
    }
  }

  let plan: TransactionPlan
  private var holds = true
  private var then: Branch
  private var otherwise: Branch
  private var indexes: [PartitionMark] = []
  /// The partitions that have not voted yet, in ascending order.
  private(set) var missing: [PartitionID]
  /// Each partition has its own elapsed time, so deadlines move to that of the first result.
  private var elapsed: UInt64?

  init(_ plan: TransactionPlan, spare: Int = 0) {
    self.plan = plan
    missing = plan.participants
    then = Branch(results: plan.transaction.then.map { _ in nil }, spare: spare)
    otherwise = Branch(results: plan.transaction.otherwise.map { _ in nil }, spare: spare)
  }

  var bytes: Int { then.bytes + otherwise.bytes }

  mutating func add(_ vote: PartVote, of entry: PartitionMark) {
    missing.removeAll { $0 == entry.partition }
    indexes.insert(entry, at: indexes.count { $0.partition < entry.partition })
    holds = holds && vote.holds
    let part = PartitionMark(entry.partition, at: vote.version)
    if holds { Self.add(vote.then, of: (part, true), to: &then, plan, elapsed: &elapsed) }
    Self.add(vote.otherwise, of: (part, false), to: &otherwise, plan, elapsed: &elapsed)
  }

  private static func add(
    _ vote: CommandResult, of voter: (part: PartitionMark, succeeded: Bool),
    to branch: inout Branch, _ plan: TransactionPlan, elapsed: inout UInt64?
  ) {
    let (part, succeeded) = voter
    let operations = plan.operations(succeeded: succeeded)
    let positions = plan.positions(in: part.partition, succeeded: succeeded)
    switch vote {
    case .transaction(let own) where own.results?.count == positions.count:
      guard branch.failure == nil else { break }
      let now = elapsed ?? own.elapsedMilliseconds
      elapsed = now
      for (at, var result) in zip(positions, own.results ?? []) {
        result.updateRecords { _, record in
          guard record.deadline != 0, !record.deadline.isAbsolute else { return }
          let remaining = record.deadline.remainingMilliseconds(at: own.elapsedMilliseconds)
          record.deadline = max(1, ExpiryDeadline(milliseconds: remaining, after: now))
        }
        branch.results[at] = Self.merge(
          branch.results[at], result, of: operations[at], spare: branch.spare)
      }
      if positions.contains(where: { !operations[$0].isRead }) { branch.writers.append(part) }
      branch.bytes = branch.results.reduce(0) { $0 + ($1?.approximateSize ?? 0) }
      if branch.bytes > TwoPhaseLimits.resultBytes {
        branch.fail(with: .transactionRefused(.tooLarge))
      }
    case .transactionFailed(_, let own, let cause) where Int(own) < positions.count:
      let at = positions[Int(own)]
      branch.fail(
        at: at, with: .transactionFailed(succeeded: succeeded, operation: UInt8(at), cause))
    case .transaction, .transactionFailed: branch.fail(with: .busy)
    default: branch.fail(with: vote)
    }
  }

  private static func merge(
    _ earlier: OperationResult?, _ new: OperationResult, of operation: TransactionOperation,
    spare: Int
  ) -> OperationResult {
    if case .count(let a)? = earlier, case .count(let b) = new { return .count(a &+ b) }
    guard case .page(let a, let hadMore)? = earlier, case .page(let b, let more) = new,
      case .range(_, let limit, let descending, _) = operation
    else { return new }
    // A slice would keep the buffer of its whole vote alive.
    let copies = b.map { found in
      var copy = ScannedRecord(key: found.key.detached(), record: found.record)
      copy.record.value = found.record.value.detached()
      return copy
    }
    let all = (a + copies).sorted { descending ? $1.key < $0.key : $0.key < $1.key }
    // Nothing is known about the keys after the last record of an incomplete page.
    let ends: [Bytes?] = [hadMore ? a.last?.key : nil, more ? b.last?.key : nil]
    let known: Int = all.firstIndex { ends.contains($0.key) }.map { $0 + 1 } ?? all.count
    let count: Int = min(known, limit + spare)
    return .page(Array(all.prefix(count)), more: hadMore || more || all.count > count)
  }

  private func result(of branch: Branch) -> TransactionResult {
    var result = TransactionResult(
      version: .zero, succeeded: holds, elapsedMilliseconds: elapsed ?? 0,
      results: branch.results.compactMap { $0 })
    result.indexes = indexes
    return result
  }

  /// Valid once all parts have voted. A branch that fails or only reads needs no commit.
  var decision: (result: CommandResult, commit: RunCommit?) {
    let branch = holds ? then : otherwise
    if let failure = branch.failure { return (failure.result, nil) }
    let commit = RunCommit(
      succeeded: holds, writers: branch.writers.sorted { $0.partition < $1.partition })
    return (.transaction(result(of: branch)), branch.writers.isEmpty ? nil : commit)
  }

  /// Enters the version with which a partition has finished its writes.
  func assign(_ version: LogIndex, of partition: PartitionID, in result: inout TransactionResult) {
    let operations = plan.operations(succeeded: result.succeeded)
    var written: [Bytes] = []
    for at in plan.positions(in: partition, succeeded: result.succeeded) {
      if case .mutate(let key, _, _) = operations[at] { written.append(key) }
      result.results?[at].replaceVersion(.zero, by: version) { written.contains($0) }
    }
  }
}

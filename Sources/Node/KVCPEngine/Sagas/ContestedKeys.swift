internal import KVBase
internal import KVCommand
internal import KVSaga

/// Lets a coordinator's sagas queue for a key on which they conflict, instead of restarting them
/// all. A queued saga has sent nothing yet, so the queue affects no outcome and is not replicated.
///
/// Each contested key has a window, which is the number of sagas that may use it. A conflict halves
/// the window, and successes widen it slowly.
struct ContestedKeys: Sendable {
  private struct Gate: Sendable {
    let keyspace: KeyspaceID
    let key: Bytes
    var window: Int = 1
    var successes: Int = 0
    var admitted: Int = 0
    var queue: [Bytes] = []
    /// When all sagas are admitted for lack of progress, as behind the lock of a stuck saga. Each
    /// then reaches its own timeout or limit on runs, without waiting for those of the others.
    var opensAt: Instant

    func isOf(_ step: SagaOperation) -> Bool { keyspace == step.keyspace && key == step.key }
  }

  private struct Member: Sendable {
    let keyspace: KeyspaceID
    let key: Bytes
    let start: Int
    let isUnwinding: Bool
    var isAdmitted: Bool = false
    /// A key may be reserved for the saga, so the others would wait for it.
    var mustRun: Bool = false
  }

  /// Further keys get no queue.
  private static var keyLimit: Int { 64 }
  private static var successesPerPlace: Int { 8 }
  private static var stallTime: TimeAmount { .seconds(10) }

  private var gates: [Gate] = []
  /// By the saga's ID. Never iterated.
  private var members: [Bytes: Member] = [:]

  var nextDeadline: Instant {
    gates.indices.reduce(.distantFuture) {
      gates[$1].queue.isEmpty ? $0 : min($0, gates[$1].opensAt)
    }
  }

  /// Notes a changed record. Returns false if the saga must wait for `takeAdmitted`.
  mutating func admits(_ record: SagaRecord, now: Instant) -> Bool {
    guard !gates.isEmpty || record.runs > 1 else { return true }
    let id: Bytes = record.id.name
    let running: SagaRecord.Running? = if case .running(let own) = record.state { own } else { nil }
    if let member: Member = members[id], !Self.stays(record, member) { leave(record, now: now) }
    guard let running, running.step == record.stage.start, running.attempt == 0,
      !running.isCancelling
    else { return true }
    let conflict: (step: Int, isNext: Bool)? = record.conflict
    if members[id] == nil { join(record, conflictingAt: conflict?.step, now: now) }
    guard var member: Member = members[id], let at: Int = gate(of: member) else { return true }
    defer { members[id] = member }
    if conflict != nil {
      gates[at].window = max(1, gates[at].window / 2)
      gates[at].successes = 0
    }
    if conflict?.isNext == true { member.mustRun = true }
    let wasAdmitted: Bool = member.isAdmitted
    if wasAdmitted { gates[at].admitted -= 1 } else { gates[at].queue.removeAll { $0 == id } }
    let hasRoom: Bool = gates[at].admitted < gates[at].window
    member.isAdmitted =
      member.mustRun || now >= gates[at].opensAt
      || hasRoom && (wasAdmitted || gates[at].queue.isEmpty)
    if member.isAdmitted {
      gates[at].admitted += 1
    } else {
      gates[at].queue.insert(id, at: wasAdmitted ? 0 : gates[at].queue.count)
    }
    return member.isAdmitted
  }

  /// Returns the queued sagas that may now run.
  mutating func takeAdmitted(now: Instant) -> [Bytes] {
    var admitted: [Bytes] = []
    for at in gates.indices {
      let room: Int = now >= gates[at].opensAt ? .max : gates[at].window - gates[at].admitted
      let count: Int = min(max(0, room), gates[at].queue.count)
      admitted += gates[at].queue.prefix(count)
      gates[at].queue.removeFirst(count)
      gates[at].admitted += count
    }
    for id in admitted { members[id]?.isAdmitted = true }
    return admitted
  }

  private func gate(of member: Member) -> Int? {
    gates.indices.first { gates[$0].keyspace == member.keyspace && gates[$0].key == member.key }
  }

  /// Whether the saga still needs its place. One that pauses before a retry does not.
  private static func stays(_ record: SagaRecord, _ member: Member) -> Bool {
    guard record.stage.start == member.start,
      record.stage.isUnwinding == member.isUnwinding
    else { return false }
    return switch record.state {
    case .running(let running): running.attempt == 0 && !running.isCancelling
    case .compensating, .ending: member.isAdmitted && !record.isStuck
    case .waiting, .stuck, .ended: false
    }
  }

  private mutating func join(_ record: SagaRecord, conflictingAt step: Int?, now: Instant) {
    let start: Int = record.stage.start
    let stage = record.stage.isUnwinding ? start..<start + 1 : record.operations.stage(from: start)
    func isContested(_ at: Int) -> Bool {
      gates.indices.contains { gates[$0].isOf(record.operations[at]) }
    }
    if let step, gates.count < Self.keyLimit, !stage.contains(where: isContested) {
      let operation: SagaOperation = record.operations[step]
      gates.append(
        Gate(keyspace: operation.keyspace, key: operation.key, opensAt: now + Self.stallTime))
    }
    guard let at: Int = stage.first(where: isContested) else { return }
    members[record.id.name] = Member(
      keyspace: record.operations[at].keyspace, key: record.operations[at].key, start: start,
      isUnwinding: record.stage.isUnwinding)
  }

  private mutating func leave(_ record: SagaRecord, now: Instant) {
    guard let member: Member = members.removeValue(forKey: record.id.name),
      let at: Int = gate(of: member)
    else { return }
    if member.isAdmitted {
      gates[at].admitted -= 1
    } else {
      gates[at].queue.removeAll { $0 == record.id.name }
    }
    guard gates[at].admitted > 0 || !gates[at].queue.isEmpty else {
      gates.remove(at: at)
      return
    }
    guard member.isAdmitted, record.runs < SagaLimits.attempts, record.queue?.kind != .pause else {
      return
    }
    if case .timedOut? = record.cause, !member.isUnwinding { return }
    gates[at].opensAt = now + Self.stallTime
    gates[at].successes += 1
    if gates[at].successes % Self.successesPerPlace == 0 { gates[at].window += 1 }
  }
}

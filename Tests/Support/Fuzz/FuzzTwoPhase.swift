import KVBase
import KVCPEngine
import KVCommand
import KVSaga
import KVState

private let sampleMark = PartitionMark(PartitionID(0), at: LogIndex(2))

@Sendable func twoPhaseResultSamples() -> [CommandResult] {
  var result = TransactionResult(
    version: .zero, succeeded: true, elapsedMilliseconds: 6, results: [.count(1)])
  result.indexes = [sampleMark]
  return [.transaction(result), .busy]
}

/// The first command begins a run at index 2, and the others are each of its steps.
@Sendable func twoPhaseSamples() -> [CommandBody] {
  var transaction = Transaction(
    comparisons: [Comparison("a", .equal, .version(.zero))],
    then: [.mutate("b", .add(delta: 1), .timeToLive(milliseconds: 5))],
    otherwise: [.deleteRange(KeyRange(prefix: "c"))])
  transaction.idempotencyKey = IdempotencyKey(user: "u", key: "i", fingerprint: 7, milliseconds: 5)
  let own = sampleMark.partition
  let plan = TransactionPlan(transaction, partitions: 2) { $0.onlyKey == nil ? nil : own }
  let result = twoPhaseResultSamples()[0]
  let commit = RunCommit(succeeded: true, writers: [sampleMark])
  let steps: [TwoPhaseMessage.Step] = [
    .prepare(transactionSamples()[1], isReadOnly: false), .finish(commit), .finish(nil),
    .decide(result, commit), .end(result), .inquiry(own), .refused(own, .busy),
    .vote(sampleMark, PartVote(version: LogIndex(2), holds: true, then: result, otherwise: .done)),
    .declined(own, reply: "reply"), .finished(sampleMark, version: LogIndex(3)),
  ]
  let run = RunID(coordinator: own, number: sampleMark.position)
  return [.begin(plan)] + steps.map { .twoPhase(TwoPhaseMessage(run, in: .default, $0)) }
}

@Sendable private func atomicReadSamples() -> [AtomicReadMessage] {
  let own = sampleMark.partition
  let read = Transaction(then: [.get("a")])
  let view = AtomicReadMessage.View(index: LogIndex(2), deadline: 9)
  let runs = [SagaRun(coordinator: GroupID(1), index: LogIndex(3))]
  let vote = PartVote(
    version: .zero, holds: true, then: twoPhaseResultSamples()[0], otherwise: .done)
  let steps: [AtomicReadMessage.Step] = [
    .read(read, releasing: runs), .check(view, Footprint(read)),
    .hold(Footprint(read), isParticipant: true), .forget, .hold(nil, isParticipant: false),
    .result(own, view, vote, releasing: runs), .checked(own, isIntact: true, locking: runs),
    .declined(own, reply: "reply"),
  ]
  let messages = steps.map { AtomicReadMessage(RunID(coordinator: own, number: LogIndex(7)), $0) }
  var check = messages[1]
  check.round = 1
  check.expiring = [AtomicReadMessage.Expiring(key: "a", wallMilliseconds: 9)]
  var result = messages[5]
  result.expiring = check.expiring
  result.clockMilliseconds = 8
  return messages + [check, result]
}

extension FuzzTarget {
  private static let stateKey = StateKey(GroupID(1), Generation(1))

  /// Applies a decoded step twice during a run. The stored runs and parts must be those in memory.
  static let appliedTwoPhase = FuzzTarget(
    name: "applied two-phase step", seeds: { twoPhaseSamples().map(payload) },
    run: { bytes in
      guard let body = try? Command(decoding: bytes).body else { return false }
      switch body {
      case .begin, .twoPhase: break
      default: return false
      }
      do {
        let machines = try duringRun(applying: [body, body])
        let stored = try TwoPhaseTable(stateKey, in: machines.store.makeView())
        let live = machines.transactions(of: GroupID(1))
        require(
          live?.runs.count == stored.runs.count && live?.parts.count == stored.parts.count,
          "the stored transactions differ after \(body)")
      } catch { fatalError("applied two-phase step: \(error) for \(body)") }
      return true
    })

  /// Loads a row of a run or a part. The input is its 4-byte key and its record.
  static let twoPhaseRow = FuzzTarget(
    name: "two-phase row",
    seeds: {
      var rows: [[UInt8]] = []
      do {
        try duringRun(applying: []).store.makeView().scan(
          from: rowKey(""), to: rowKey(Bytes([255])), descending: false
        ) {
          rows.append(StateKey.userKey(in: $0).array + $1.array)
          return true
        }
      } catch { fatalError("two-phase row: \(error)") }
      return rows
    },
    run: { bytes in
      guard bytes.count > 4 else { return false }
      let store = MemoryState()
      var batch = MemoryState.Batch()
      batch.put(key: rowKey(bytes[0..<4]), header: Bytes(), value: bytes[4..<bytes.count])
      do {
        try store.write(&batch)
        _ = try TwoPhaseTable(stateKey, in: store.makeView())
      } catch { return false }
      return true
    })

  static let atomicRead = lenient(
    "atomic read", samples: atomicReadSamples,
    decode: { bytes throws(WireError) in try AtomicReadMessage(decoding: bytes) },
    encode: { $1.append(raw: $0.encoded) })

  private static func rowKey(_ name: Bytes) -> Bytes { stateKey.record(.transactions, name) }

  private static func payload(_ body: CommandBody) -> [UInt8] {
    encoded(Command(session: .none, body: body)) { $0.encode(into: &$1) }
  }

  private static func duringRun(applying bodies: [CommandBody]) throws -> StateMachines<MemoryState>
  {
    try applied([.version(.fourth), twoPhaseSamples()[0]] + bodies + [.expireDue]).machines
  }
}

import KVBase
import KVCommand
import KVSaga

extension FuzzTarget {
  private static var plan: SagaPlan {
    var debit = SagaOperation(
      .default, "a", .add(delta: -5, minimum: 0), role: .compensatable, takesLock: true,
      compensation: .mutation(.add(delta: 4)))
    debit.name = "debit"
    var note = SagaOperation(.default, "b", .put(value: Bytes()), role: .pivot)
    note.value = SagaValue([.bytes("left: "), .answer(step: 0, .sum)])
    note.condition = .ifVersion(LogIndex(3))
    note.timeToLiveMilliseconds = 1000
    return SagaPlan(createdMilliseconds: 5, title: "transfer", steps: [debit, note])
  }

  private static var record: SagaRecord {
    SagaRecord(
      SagaID(createdMilliseconds: 5, name: "one"), title: "transfer", digest: plan.digest,
      plan.steps, run: SagaRun(coordinator: GroupID(3), index: LogIndex(9)), milliseconds: 7)
  }

  private static var stagedPlan: SagaPlan {
    let task = OutsideStep(queue: "q", undoQueue: "r", results: ["id"])
    let steps = [
      SagaOperation(task, named: "pay", in: .default, input: "5", role: .compensatable),
      SagaOperation(.default, "a", .add(delta: 1), role: .compensatable),
      SagaOperation(OutsideStep(queue: nil), named: "approve", in: .default, role: .pivot),
      SagaOperation(.default, "b", .put(value: "1"), role: .retriable),
    ]
    return SagaPlan(createdMilliseconds: 5, title: "order", steps: steps).withStages
  }

  private static var requests: [SagaRequest] {
    let claim = OutsideRequest(.claim(milliseconds: 500), in: SagaQueue(.task, .default, "q"))
    let signal = OutsideRequest(
      .signal(.fail(reason: "no")), in: SagaQueue(.signal, .default, "approve"))
    return [.start(plan), .start(stagedPlan), .command(.skip), .outside(claim), .outside(signal)]
  }

  /// The saga requests of clients, the saga messages between groups, and the stored saga rows.
  static let sagas: [FuzzTarget] = [
    FuzzTarget(
      name: "saga request",
      seeds: { requests.map(\.encoded.array) },
      run: { bytes in
        guard let request = try? SagaRequest(decoding: bytes) else { return false }
        // A node validates a plan before it proposes it.
        if case .start(let plan) = request { return plan.problem == nil && plan.digest != 0 }
        return true
      }),
    FuzzTarget(
      name: "saga entry",
      seeds: {
        let watermark = SagaWatermark(live: [LogIndex(9)], applied: LogIndex(12))
        let answer = SagaResponse(
          record.run, record.id, number: 0, .step(attempt: 0, .died(isNext: true)))
        return record.messages.map { SagaEntry.message($0, watermark).encoded.array }
          + [
            SagaEntry.answer(answer).encoded.array,
            SagaEntry.timedOut(record.run, record.id, number: 1, attempt: 0).encoded.array,
            SagaEntry.reminder(GroupID(2)).encoded.array,
            SagaEntry.ended(coordinator: GroupID(2), watermark).encoded.array,
          ]
      },
      run: { (try? SagaEntry(decoding: $0))?.encoded.isEmpty == false }),
    FuzzTarget(
      name: "saga record",
      seeds: {
        var undone = record
        undone.handleStepResponse(0, attempt: 0, .applied(.added(value: 3, version: LogIndex(4))))
        undone.handleStepResponse(1, attempt: 0, .refused(.notAnInteger))
        var left = undone
        left.handleUndoResponse(0, .leftInPlace)
        var broken = undone
        broken.handleUndoResponse(0, .outOfBounds)
        let staged = SagaRecord(
          record.id, title: "order", digest: 1, stagedPlan.steps, run: record.run, milliseconds: 7)
        return [record, undone, left, broken, staged].map { record in
          var writer = ByteWriter()
          record.encode(into: &writer)
          return writer.bytes
        }
      },
      run: { bytes in
        guard let record = try? SagaRecord(decoding: bytes) else { return false }
        return record.messages.count <= SagaLimits.steps
      }),
  ]
}

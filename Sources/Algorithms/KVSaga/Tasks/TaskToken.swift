package import KVBase
package import KVCommand

/// Identifies one claim of a task within its saga.
package struct TaskClaim: Hashable, Sendable {
  /// The saga's first run, which tells it from a later saga with the same ID.
  package var first: LogIndex
  package var step: Int
  package var isUndo: Bool
  /// Counts from 1.
  package var number: UInt32

  /// Encoding: u64 `first`, u8 step, u8 `isUndo`, u32 number.
  func encode(into writer: inout ByteWriter) {
    writer.append(first.rawValue)
    writer.append(UInt8(step))
    writer.append(isUndo)
    writer.append(number)
  }
}

extension TaskClaim {
  init(from reader: inout ByteReader) throws(WireError) {
    self.init(
      first: LogIndex(try reader.read(UInt64.self)), step: try reader.readStepNumber(),
      isUndo: try reader.readBool(), number: try reader.read())
  }
}

/// Everything that a worker needs to report on its claim. A token grants no permission.
package struct TaskToken: Hashable, Sendable {
  package var saga: Bytes
  package var queue: SagaQueue
  package var claim: TaskClaim

  package init(saga: Bytes, queue: SagaQueue, claim: TaskClaim) {
    self.saga = saga
    self.queue = queue
    self.claim = claim
  }

  /// The hexadecimal form of the queue, the claim and the saga's ID, after a u32 checksum.
  package var text: String {
    var body = ByteWriter()
    queue.encode(into: &body)
    claim.encode(into: &body)
    body.append(raw: saga)
    let bytes: Bytes = body.take()
    var writer = ByteWriter()
    writer.append(UInt32(truncatingIfNeeded: XXH3.hash(bytes)))
    writer.append(raw: bytes)
    return writer.take().hexadecimal
  }

  package init?(_ text: String) {
    guard let bytes: [UInt8] = Encodings.bytes(hexadecimal: text), bytes.count > 4 else {
      return nil
    }
    var reader = ByteReader(Bytes(Array(bytes[4...])))
    guard let queue = try? SagaQueue(from: &reader), let claim = try? TaskClaim(from: &reader)
    else { return nil }
    self.init(saga: reader.readRest(), queue: queue, claim: claim)
    guard self.text == text, (1...Limits.sagaIDBytes).contains(saga.count) else { return nil }
  }
}

/// The response to a claim.
package struct ClaimedTask: Hashable, Sendable {
  package var claim: TaskClaim
  package var stepName: String
  package var input: Bytes
  var hasJSONInput: Bool
  /// For a compensation, the result of its task if that has completed.
  package var result: StepResult?

  package var inputJSON: String { LocatedJSON.text(of: input, isJSON: hasJSONInput) }

  /// The idempotency key of the task, or of its compensation.
  package func key(of saga: String, isUndo: Bool) -> String {
    let suffix: String = SagaFault.taskKeyPerClaim.isPlanted ? "/\(claim.number)" : ""
    return "\(saga)/\(claim.step + 1)\(isUndo ? "/undo" : "")\(suffix)"
  }

  /// Encoding: the claim, the step's name and the input (short strings), u8 `hasJSONInput`, u8 1 if
  /// there is a result, and the result.
  var encoded: Bytes {
    var writer = ByteWriter()
    claim.encode(into: &writer)
    writer.append(short: stepName)
    writer.append(short: input)
    writer.append(hasJSONInput)
    writer.append(result != nil)
    if let result { writer.append(raw: result.encoded) }
    return writer.take()
  }
}

extension ClaimedTask {
  package init(decoding bytes: Bytes) throws(WireError) {
    var reader = ByteReader(bytes)
    claim = try TaskClaim(from: &reader)
    stepName = try reader.readText(limit: Limits.metadataBytes, what: "step name")
    input = try reader.readShort(limit: Limits.taskDataBytes, what: "input")
    hasJSONInput = try reader.readBool()
    if try reader.readBool() { result = try StepResult(decoding: reader.readRest()) }
    try reader.finish()
  }
}

package import KVBase
internal import KVCommand

/// A participant's response to a message from a saga's coordinator.
package struct SagaResponse: Hashable, Sendable {
  package enum Body: Hashable, Sendable {
    case step(attempt: UInt32, SagaStepResponse)
    case undo(SagaUndoResponse)
    /// The response to a request to cancel the step.
    case fence(SagaUndoResponse)
    /// Acknowledges that the key was released. `isFinal` is true if the saga is ending, and false
    /// if it is about to restart.
    case end(isFinal: Bool)
    /// The version reserved for a step in an ap keyspace.
    case version(Version)
    /// The step's write did not take effect, and its version is now too old for any ap replica to
    /// accept.
    case outdated(Version)
  }

  package var run: SagaRun
  package var saga: SagaID
  package var number: Int
  package var body: Body

  package init(_ run: SagaRun, _ saga: SagaID, number: Int, _ body: Body) {
    self.run = run
    self.saga = saga
    self.number = number
    self.body = body
  }
}

/// A saga entry in a group's log. A group is the coordinator of some sagas and a participant in
/// others.
package indirect enum SagaEntry: Hashable, Sendable {
  /// A message from a coordinator to a participant.
  case message(SagaMessage, SagaWatermark)
  /// A response from a participant to a coordinator.
  case answer(SagaResponse)
  /// The coordinator's leader timed out waiting for the response to a step, or has found the timer
  /// of a waiting saga due.
  case timedOut(SagaRun, SagaID, number: Int, attempt: UInt32)
  /// Asks a coordinator which sagas have ended, because the given group still stores records of
  /// their steps.
  case reminder(GroupID)
  /// The response to a reminder. It tells a participant which of the coordinator's sagas have
  /// ended.
  case ended(coordinator: GroupID, SagaWatermark)
}

extension SagaRecord {
  package mutating func apply(_ answer: SagaResponse) {
    switch answer.body {
    case .step(let attempt, let step): handleStepResponse(answer.number, attempt: attempt, step)
    case .undo(let undo): handleUndoResponse(answer.number, undo)
    case .fence(let fence): handleCancelResponse(answer.number, fence)
    case .end(let isFinal): handleEndResponse(answer.number, isFinal: isFinal)
    case .version(let version): handleVersion(answer.number, version)
    case .outdated(let version): handleOutdatedVersion(answer.number, version)
    }
  }
}

// MARK: Encoding

/// Encoding: u8 kind, followed by the fields below. "Run" is the `SagaRun`, and a watermark is the
/// coordinator's summary of its ended sagas.
///
/// - `message`: the coordinator's watermark, then the message
/// - `answer`: run, saga ID, u8 step, u8 response kind, and the fields of that kind
/// - `timedOut`: run, saga ID, u8 step, u32 attempt
/// - `reminder`: u32 group
/// - `ended`: u32 coordinator group, then the watermark
extension SagaEntry {
  package var encoded: Bytes {
    var writer = ByteWriter()
    switch self {
    case .message(let message, let watermark):
      writer.append(UInt8(1))
      watermark.encode(into: &writer)
      message.encode(into: &writer)
    case .answer(let answer):
      writer.append(UInt8(2))
      answer.encode(into: &writer)
    case .timedOut(let run, let saga, let number, let attempt):
      writer.append(UInt8(3))
      run.encode(into: &writer)
      saga.encode(into: &writer)
      writer.append(UInt8(number))
      writer.append(attempt)
    case .reminder(let group):
      writer.append(UInt8(4))
      writer.append(group.rawValue)
    case .ended(let coordinator, let watermark):
      writer.append(UInt8(5))
      writer.append(coordinator.rawValue)
      watermark.encode(into: &writer)
    }
    return writer.take()
  }

  /// Decodes an entry that occupies all of `bytes`.
  package init(decoding bytes: Bytes) throws(WireError) {
    var reader = ByteReader(bytes)
    let kind = try reader.read(UInt8.self)
    switch kind {
    case 1:
      let watermark = try SagaWatermark(from: &reader)
      self = .message(try SagaMessage(from: &reader), watermark)
    case 2: self = .answer(try SagaResponse(from: &reader))
    case 3:
      let run = try SagaRun(from: &reader)
      let saga = try SagaID(from: &reader)
      let number = try reader.readStepNumber()
      self = .timedOut(run, saga, number: number, attempt: try reader.read(UInt32.self))
    case 4: self = .reminder(GroupID(try reader.read(UInt32.self)))
    case 5:
      let coordinator = GroupID(try reader.read(UInt32.self))
      self = .ended(coordinator: coordinator, try SagaWatermark(from: &reader))
    default: throw .unknownValue(what: "saga entry", value: UInt64(kind))
    }
    try reader.finish()
  }
}

extension ByteReader {
  /// Reads a step index, encoded as a u8.
  mutating func readStepNumber() throws(WireError) -> Int {
    let number = Int(try read(UInt8.self))
    guard number < SagaLimits.steps else {
      throw .unknownValue(what: "saga step number", value: UInt64(number))
    }
    return number
  }
}

/// Encoding: u8 kind, the `SagaRun`, saga ID, u8 step, the operation, and then for some kinds:
///
/// - `step`: the saga's age, u32 attempt
/// - `version` and `deleteSiblings`: u32 attempt
/// - `write`: u32 attempt, the version
extension SagaMessage {
  private var kind: UInt8 {
    switch body {
    case .step: 1
    case .compensate: 2
    case .close: 3
    case .fence: 4
    case .end(let isFinal): isFinal ? 6 : 5
    case .version: 7
    case .write: 8
    case .release: 9
    case .deleteSiblings: 10
    }
  }

  func encode(into writer: inout ByteWriter) {
    writer.append(kind)
    run.encode(into: &writer)
    saga.encode(into: &writer)
    writer.append(UInt8(number))
    operation.encode(into: &writer)
    switch body {
    case .step(let age, let attempt):
      age.encode(into: &writer)
      writer.append(attempt)
    case .version(let attempt), .deleteSiblings(let attempt): writer.append(attempt)
    case .write(let version, let attempt):
      writer.append(attempt)
      version.encode(into: &writer)
    case .compensate, .close, .fence, .end, .release: break
    }
  }

  init(from reader: inout ByteReader) throws(WireError) {
    let kind = try reader.read(UInt8.self)
    run = try SagaRun(from: &reader)
    saga = try SagaID(from: &reader)
    number = try reader.readStepNumber()
    operation = try SagaOperation(from: &reader)
    switch kind {
    case 1:
      let age = try SagaAge(from: &reader)
      body = .step(age, attempt: try reader.read(UInt32.self))
    case 2: body = .compensate
    case 3: body = .close
    case 4: body = .fence
    case 5, 6: body = .end(isFinal: kind == 6)
    case 7: body = .version(attempt: try reader.read(UInt32.self))
    case 8:
      let attempt = try reader.read(UInt32.self)
      body = .write(try Version(from: &reader), attempt: attempt)
    case 9: body = .release
    case 10: body = .deleteSiblings(attempt: try reader.read(UInt32.self))
    default: throw .unknownValue(what: "saga message kind", value: UInt64(kind))
    }
  }
}

extension SagaResponse {
  fileprivate func encode(into writer: inout ByteWriter) {
    run.encode(into: &writer)
    saga.encode(into: &writer)
    writer.append(UInt8(number))
    switch body {
    case .step(let attempt, let answer):
      writer.append(UInt8(1))
      writer.append(attempt)
      answer.encode(into: &writer)
    case .undo(let answer):
      writer.append(UInt8(2))
      answer.encode(into: &writer)
    case .fence(let answer):
      writer.append(UInt8(3))
      answer.encode(into: &writer)
    case .end(let isFinal): writer.append(UInt8(isFinal ? 7 : 4))
    case .version(let version):
      writer.append(UInt8(5))
      version.encode(into: &writer)
    case .outdated(let version):
      writer.append(UInt8(6))
      version.encode(into: &writer)
    }
  }

  fileprivate init(from reader: inout ByteReader) throws(WireError) {
    let run = try SagaRun(from: &reader)
    let saga = try SagaID(from: &reader)
    let number = try reader.readStepNumber()
    let kind = try reader.read(UInt8.self)
    let body: Body
    switch kind {
    case 1:
      let attempt = try reader.read(UInt32.self)
      body = .step(attempt: attempt, try SagaStepResponse(from: &reader))
    case 2: body = .undo(try SagaUndoResponse(from: &reader))
    case 3: body = .fence(try SagaUndoResponse(from: &reader))
    case 4, 7: body = .end(isFinal: kind == 7)
    case 5: body = .version(try Version(from: &reader))
    case 6: body = .outdated(try Version(from: &reader))
    default: throw .unknownValue(what: "saga response kind", value: UInt64(kind))
    }
    self.init(run, saga, number: number, body)
  }
}

extension SagaStepResponse {
  fileprivate func encode(into writer: inout ByteWriter) {
    switch self {
    case .applied(let result):
      writer.append(UInt8(1))
      result.encode(into: &writer)
    case .refused(let result):
      writer.append(UInt8(2))
      result.encode(into: &writer)
    case .died(let isNext): writer.append(UInt8(isNext ? 6 : 3))
    case .busy: writer.append(UInt8(4))
    case .ended: writer.append(UInt8(5))
    }
  }

  fileprivate init(from reader: inout ByteReader) throws(WireError) {
    let kind = try reader.read(UInt8.self)
    switch kind {
    case 1: self = .applied(try CommandResult(from: &reader))
    case 2: self = .refused(try CommandResult(from: &reader))
    case 3, 6: self = .died(isNext: kind == 6)
    case 4: self = .busy
    case 5: self = .ended
    default: throw .unknownValue(what: "saga step response kind", value: UInt64(kind))
    }
  }
}

extension SagaUndoResponse {
  fileprivate func encode(into writer: inout ByteWriter) {
    switch self {
    case .undone: writer.append(UInt8(1))
    case .never: writer.append(UInt8(2))
    case .applied(let result):
      writer.append(UInt8(3))
      result.encode(into: &writer)
    case .stuck(let result):
      writer.append(UInt8(4))
      result.encode(into: &writer)
    case .closed: writer.append(UInt8(5))
    case .ended: writer.append(UInt8(6))
    case .leftInPlace: writer.append(UInt8(7))
    case .outOfBounds: writer.append(UInt8(8))
    }
  }

  fileprivate init(from reader: inout ByteReader) throws(WireError) {
    let kind = try reader.read(UInt8.self)
    switch kind {
    case 1: self = .undone
    case 2: self = .never
    case 3: self = .applied(try CommandResult(from: &reader))
    case 4: self = .stuck(try CommandResult(from: &reader))
    case 5: self = .closed
    case 6: self = .ended
    case 7: self = .leftInPlace
    case 8: self = .outOfBounds
    default: throw .unknownValue(what: "saga compensation response kind", value: UInt64(kind))
    }
  }
}

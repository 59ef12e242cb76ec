internal import KVBase
internal import KVCommand

/// The encoding of a saga's state and compensation cause in its stored record.
enum SagaStateFormat {
  private typealias Running = SagaRecord.Running

  /// Encoding: u8 0 if there is no cause. Otherwise u8 kind, u8 step, and the result if it has one.
  static func encode(_ cause: SagaRecord.Cause?, into writer: inout ByteWriter) {
    switch cause {
    case nil: writer.append(UInt8(0))
    case .refused(let step, let result):
      writer.append(UInt8(1))
      writer.append(UInt8(step))
      result.encode(into: &writer)
    case .died(let step, let isNext):
      writer.append(UInt8(isNext ? 4 : 2))
      writer.append(UInt8(step))
    case .timedOut(let step):
      writer.append(UInt8(3))
      writer.append(UInt8(step))
    case .aborted(let step):
      writer.append(UInt8(5))
      writer.append(UInt8(step))
    }
  }

  static func cause(from reader: inout ByteReader) throws(WireError) -> SagaRecord.Cause? {
    let kind = try reader.read(UInt8.self)
    guard kind > 0 else { return nil }
    let step = try reader.readStepNumber()
    switch kind {
    case 1: return .refused(step: step, try CommandResult(from: &reader))
    case 2, 4: return .died(step: step, isNext: kind == 4)
    case 3: return .timedOut(step: step)
    case 5: return .aborted(step: step)
    default: throw .unknownValue(what: "saga compensation cause", value: UInt64(kind))
    }
  }

  /// Encoding: u8 kind, followed by:
  ///
  /// - 1, running: u8 step, u32 attempt, u8 flags (1: being cancelled, 2: aborted by an operator,
  ///   4: the version follows)
  /// - 2, compensating: u8 `restarts`, then for each step a u8 status and, if stuck, the rejection
  /// - 3, ending: u8 outcome (0 if the saga restarts), u8 key count, the keys
  /// - 4, stuck: the same fields as for running, then the rejection
  /// - 5, ended: u8 outcome
  /// - 6, ending a stage: the next `SagaStage`, u8 key count, the keys
  /// - 7, waiting: the `SagaWait`
  static func encode(_ state: SagaRecord.State, into writer: inout ByteWriter) {
    switch state {
    case .running(let running):
      writer.append(UInt8(1))
      encode(running, into: &writer)
    case .compensating(let undoing):
      writer.append(UInt8(2))
      writer.append(undoing.restarts)
      for step in undoing.steps { encode(step, into: &writer) }
    case .ending(let ending):
      writer.append(UInt8(ending.next == nil ? 3 : 6))
      if let next: SagaStage = ending.next {
        next.encode(into: &writer)
      } else {
        writer.append(ending.outcome?.rawValue ?? 0)
      }
      writer.append(UInt8(ending.keys.count))
      for key in ending.keys { writer.append(UInt8(key)) }
    case .stuck(let running, let result):
      writer.append(UInt8(4))
      encode(running, into: &writer)
      result.encode(into: &writer)
    case .waiting(let wait):
      writer.append(UInt8(7))
      wait.encode(into: &writer)
    case .ended(let outcome):
      writer.append(UInt8(5))
      writer.append(outcome.rawValue)
    }
  }

  static func state(
    from reader: inout ByteReader, steps: Int
  ) throws(WireError) -> SagaRecord.State {
    let kind = try reader.read(UInt8.self)
    switch kind {
    case 1: return .running(try running(from: &reader, steps: steps))
    case 2:
      let restarts = try reader.readBool()
      var undoing: [SagaRecord.CompensationStatus] = []
      for _ in 0..<steps { undoing.append(try self.undoing(from: &reader)) }
      return .compensating(SagaRecord.Compensating(steps: undoing, restarts: restarts))
    case 3, 6:
      let next: SagaStage? = kind == 6 ? try SagaStage(from: &reader, steps: steps) : nil
      let outcome: UInt8 = kind == 6 ? 0 : try reader.read()
      var keys: [Int] = []
      for _ in 0..<(try reader.read(UInt8.self)) { keys.append(try reader.readStepNumber()) }
      guard keys.allSatisfy({ $0 < steps }) else {
        throw .invalid("saga state: step number is out of range")
      }
      return .ending(
        SagaRecord.Ending(
          outcome: outcome == 0 ? nil : try self.outcome(outcome), keys: keys, next: next))
    case 4:
      let running = try running(from: &reader, steps: steps)
      return .stuck(running, try CommandResult(from: &reader))
    case 5: return .ended(try outcome(try reader.read(UInt8.self)))
    case 7:
      let wait = try SagaWait(from: &reader)
      guard wait.step < steps else { throw .invalid("saga state: step number is out of range") }
      return .waiting(wait)
    default: throw .unknownValue(what: "saga state", value: UInt64(kind))
    }
  }

  private static func outcome(_ raw: UInt8) throws(WireError) -> SagaRecord.Outcome {
    guard let outcome = SagaRecord.Outcome(rawValue: raw) else {
      throw .unknownValue(what: "saga outcome", value: UInt64(raw))
    }
    return outcome
  }

  private static func encode(_ running: Running, into writer: inout ByteWriter) {
    writer.append(UInt8(running.step))
    writer.append(running.attempt)
    let flags = (running.isCancelling ? 1 : 0) | (running.isAborted ? 2 : 0)
    writer.append(UInt8(flags | (running.version == nil ? 0 : 4)))
    running.version?.encode(into: &writer)
  }

  private static func running(
    from reader: inout ByteReader, steps: Int
  ) throws(WireError) -> Running {
    let step = try reader.readStepNumber()
    guard step < steps else { throw .invalid("saga state: step number is out of range") }
    var running = Running(step: step, attempt: try reader.read(UInt32.self))
    let flags = try reader.read(UInt8.self)
    guard flags < 8 else { throw .unknownValue(what: "saga step flags", value: UInt64(flags)) }
    running.isCancelling = flags & 1 != 0
    running.isAborted = flags & 2 != 0
    if flags & 4 != 0 { running.version = try Version(from: &reader) }
    return running
  }

  private static func encode(
    _ undoing: SagaRecord.CompensationStatus, into writer: inout ByteWriter
  ) {
    switch undoing {
    case .unnecessary: writer.append(UInt8(1))
    case .waiting: writer.append(UInt8(2))
    case .done: writer.append(UInt8(3))
    case .stuck(let result):
      writer.append(UInt8(4))
      result.encode(into: &writer)
    case .closing: writer.append(UInt8(5))
    }
  }

  private static func undoing(
    from reader: inout ByteReader
  ) throws(WireError) -> SagaRecord.CompensationStatus {
    let kind = try reader.read(UInt8.self)
    switch kind {
    case 1: return .unnecessary
    case 2: return .waiting
    case 3: return .done
    case 4: return .stuck(try CommandResult(from: &reader))
    case 5: return .closing
    default: throw .unknownValue(what: "saga compensation status", value: UInt64(kind))
    }
  }
}

extension ByteReader {
  /// Reads a u8 count, which must be at least 1, and that many operations.
  mutating func readSagaOperations() throws(WireError) -> [SagaOperation] {
    let count = Int(try read(UInt8.self))
    guard (1...SagaLimits.steps).contains(count) else {
      throw .unknownValue(what: "saga step count", value: UInt64(count))
    }
    var operations: [SagaOperation] = []
    for _ in 0..<count { operations.append(try SagaOperation(from: &self)) }
    guard !operations.contains(where: \.isKept) else {
      throw .invalid("saga step: only a coordinator can keep a step")
    }
    return operations
  }
}

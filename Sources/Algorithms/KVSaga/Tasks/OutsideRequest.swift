package import KVBase
package import KVCommand

/// A request of a worker, or a signal. The access gate checks the grants for `queue`, and the apply
/// rule checks that it is the queue of the step.
package struct OutsideRequest: Hashable, Sendable {
  package enum Report: Hashable, Sendable {
    case complete(StepResult)
    /// The step has had no effect.
    case fail(reason: Bytes)
    /// The effect is unknown.
    case retry(reason: Bytes)
    case renew
  }

  package enum Action: Hashable, Sendable {
    case claim(milliseconds: UInt32)
    case report(TaskClaim, Report)
    /// The report is `complete` or `fail`.
    case signal(Report)
  }

  package var queue: SagaQueue
  package var action: Action

  package init(_ action: Action, in queue: SagaQueue) {
    self.queue = queue
    self.action = action
  }

  /// Encoding: the queue and u8 kind. A claim (1) continues with its u32 time, a report (2) with
  /// the claim and the report, and a signal (3) with the report.
  func encode(into writer: inout ByteWriter) {
    queue.encode(into: &writer)
    switch action {
    case .claim(let milliseconds):
      writer.append(UInt8(1))
      writer.append(milliseconds)
    case .report(let claim, let report):
      writer.append(UInt8(2))
      claim.encode(into: &writer)
      report.encode(into: &writer)
    case .signal(let report):
      writer.append(UInt8(3))
      report.encode(into: &writer)
    }
  }

  init(from reader: inout ByteReader) throws(WireError) {
    queue = try SagaQueue(from: &reader)
    switch try reader.read(UInt8.self) {
    case 1: action = .claim(milliseconds: try reader.read())
    case 2: action = .report(try TaskClaim(from: &reader), try Report(from: &reader))
    case 3: action = .signal(try Report(from: &reader))
    case let kind: throw .unknownValue(what: "task request kind", value: UInt64(kind))
    }
    let isValid: Bool =
      switch action {
      case .claim(let time): queue.kind == .task && SagaLimits.claimMilliseconds.contains(time)
      case .report: queue.kind == .task
      case .signal(let report): queue.kind == .signal && report.result != nil
      }
    guard isValid else { throw .invalid("task request: its action does not suit its queue") }
  }
}

extension OutsideRequest.Report {
  /// The value that the saga's record keeps, if the report decides the step.
  var result: CommandResult? {
    switch self {
    case .complete(let result): .reported(result.encoded)
    case .fail(let reason): .declined(reason.detached())
    case .retry, .renew: nil
    }
  }

  /// Encoding: u8 kind from 1, and the result or the reason as a short string.
  fileprivate func encode(into writer: inout ByteWriter) {
    let (kind, bytes): (UInt8, Bytes) =
      switch self {
      case .complete(let result): (1, result.encoded)
      case .fail(let reason): (2, reason)
      case .retry(let reason): (3, reason)
      case .renew: (4, Bytes())
      }
    writer.append(kind)
    writer.append(short: bytes)
  }

  fileprivate init(from reader: inout ByteReader) throws(WireError) {
    let kind: UInt8 = try reader.read()
    let limit: Int = kind == 1 ? StepResult.encodedBytes : Limits.taskReasonBytes
    let bytes: Bytes = try reader.readShort(limit: limit, what: "result or reason")
    switch kind {
    case 1: self = .complete(try StepResult(decoding: bytes))
    case 2: self = .fail(reason: bytes)
    case 3: self = .retry(reason: bytes)
    case 4 where bytes.isEmpty: self = .renew
    default: throw .unknownValue(what: "task report kind", value: UInt64(kind))
    }
  }
}

internal import KVBase
package import KVSaga

/// A task of a saga that a worker has claimed.
///
/// A task is delivered at least once, so pass `key` to the outside system as an idempotency key.
public struct SagaTask: Hashable, Sendable {
  /// How a worker's attempt at a task has ended.
  public enum Outcome: Hashable, Sendable {
    /// The task took effect. The result must have the fields that its step declares.
    case completed([String: String])
    /// The task had no effect, and another attempt would not help. The text is the reason.
    case failed(String)
    /// The effect is unknown, so the task is delivered again. The text is the reason.
    case retry(String)
  }

  /// Identifies this claim in renewals and reports.
  public var token: String
  /// The idempotency key, which is the same for all claims of the task.
  public var key: String
  /// The ID of the task's saga.
  public var saga: String
  /// The name of the task's step.
  public var step: String
  /// The number of this claim, from 1.
  public var attempt: Int
  /// The step's input. An object or an array is JSON text.
  public var input: String
  /// For a compensation, the `key` of the task to cancel. That task may not have arrived yet.
  public var undoes: String?
  /// For a compensation, the result of its task if that has completed. A value other than a string
  /// is JSON text.
  public var result: [String: String]?
  /// The task as the cluster has sent it.
  package private(set) var claimed: ClaimedTask?

  /// Creates a task, for example in a test double.
  public init(
    token: String = "", key: String, saga: String = "", step: String = "", attempt: Int = 1,
    input: String = "", undoes: String? = nil, result: [String: String]? = nil
  ) {
    self.token = token
    self.key = key
    self.saga = saga
    self.step = step
    self.attempt = attempt
    self.input = input
    self.undoes = undoes
    self.result = result
  }

  init(_ task: ClaimedTask, _ token: TaskToken) {
    let saga: String = token.saga.string
    self.init(
      token: token.text, key: task.key(of: saga, isUndo: task.claim.isUndo), saga: saga,
      step: task.stepName, attempt: Int(task.claim.number), input: task.input.string,
      undoes: task.claim.isUndo ? task.key(of: saga, isUndo: false) : nil,
      result: task.result?.strings)
    claimed = task
  }
}

extension OutsideRequest.Report {
  init(_ outcome: SagaTask.Outcome) throws(KVError) {
    switch outcome {
    case .completed(let fields):
      self = try .complete { () throws(SagaProblem) in try StepResult(fields) }
    case .failed(let reason): self = .fail(reason)
    case .retry(let reason): self = .retry(reason)
    }
  }

  /// A completion whose result is the text of a JSON object.
  package static func complete(json: [UInt8]) throws(KVError) -> Self {
    try complete { () throws(SagaProblem) in try StepResult(parsing: json) }
  }

  private static func complete(_ make: () throws(SagaProblem) -> StepResult) throws(KVError) -> Self
  {
    do {
      return .complete(try make())
    } catch {
      throw KVError(.rejected, .invalidArgument, error.text)
    }
  }

  package static func fail(_ reason: String) -> Self { .fail(reason: shortened(reason)) }
  package static func retry(_ reason: String) -> Self { .retry(reason: shortened(reason)) }

  private static func shortened(_ reason: String) -> Bytes {
    var kept = reason.unicodeScalars.prefix(Limits.taskReasonBytes)
    while Substring(kept).utf8.count > Limits.taskReasonBytes { kept.removeLast() }
    return Bytes(String(kept))
  }
}

internal import KVBase
internal import KVCommand
internal import KVSaga

extension Saga {
  /// The task or signal for which a saga waits. Times are milliseconds since 1970.
  public struct Wait: Hashable, Sendable {
    /// The event that ends a wait.
    public enum Kind: String, Hashable, Sendable {
      /// A worker reports on the step's task, or on its compensation if the saga is compensating.
      case task
      /// The step gets its signal.
      case signal
      /// A minute has passed since the step last conflicted with other sagas.
      case pause
    }

    /// The event that ends the wait.
    public var kind: Kind
    /// The name of the step.
    public var step: String
    /// The queue of a task.
    public var queue: String?
    /// The start time of the wait.
    public var sinceMilliseconds: UInt64
    /// When the step times out at the earliest, or `nil` if it never does.
    public var deadlineMilliseconds: UInt64?
    /// How often workers have claimed the task.
    public var claims: Int = 0
    /// When the latest claim ends or has expired, or `nil` if its worker has ended it.
    public var claimedUntilMilliseconds: UInt64?
    /// The reason with which a worker last asked for another attempt.
    public var lastError: String?
    /// Whether the task has timed out or was aborted, and is compensated when its claim ends.
    public var isCancelled: Bool = false

    /// Creates a wait, for example in a test double.
    public init(kind: Kind, step: String, queue: String? = nil, sinceMilliseconds: UInt64 = 0) {
      self.kind = kind
      self.step = step
      self.queue = queue
      self.sinceMilliseconds = sinceMilliseconds
    }

    init?(_ record: SagaRecord) {
      guard let wait: SagaWait = record.wait, let queue: SagaQueue = record.queue else {
        return nil
      }
      self.init(
        kind: queue.kind == .task ? .task : queue.kind == .signal ? .signal : .pause,
        step: record.operations[wait.step].name,
        queue: queue.kind == .task ? queue.name.string : nil,
        sinceMilliseconds: wait.sinceMilliseconds)
      deadlineMilliseconds = record.timeout(ofWaitAt: wait.step).map { wait.sinceMilliseconds + $0 }
      claims = Int(wait.claims)
      if wait.claimedUntilMilliseconds > 0 {
        claimedUntilMilliseconds = wait.claimedUntilMilliseconds
      }
      if !wait.lastError.isEmpty { lastError = wait.lastError.string }
      isCancelled = wait.cancellation != .none
    }
  }
}

internal import KVBase

/// An asynchronous sequence of a saga's states. It yields the saga whenever polling finds a change,
/// and finishes when the saga ends or is stuck.
///
///     for try await saga in client.progress(ofSaga: id) { print(saga.state) }
public struct SagaProgress: AsyncSequence, Sendable {
  /// The state of the saga at the time it was read.
  public typealias Element = Saga
  /// The error thrown when the saga cannot be read.
  public typealias Failure = KVError

  private static let firstPause = Duration.milliseconds(2)
  private static let longestPause = Duration.milliseconds(500)

  /// Limits the rate of the polls of a client that waits for many slow sagas.
  private static let pausePerSaga: Duration = .milliseconds(4)

  let client: Client
  let id: String
  let options: Options
  /// If set, it limits the whole iteration, and replaces the timeout of each poll.
  var deadline: CallDeadline?
  /// Whether only the last state matters, so that the node may hold each poll until then.
  var waitsForEnd = false

  /// An iterator that polls the saga. The polling interval doubles from 2 ms to 500 ms while the
  /// saga does not change.
  public struct AsyncIterator: AsyncIteratorProtocol {
    fileprivate let progress: SagaProgress
    private var last: Saga?
    private var pause = SagaProgress.firstPause
    private let began: ContinuousClock.Instant = .now

    fileprivate init(_ progress: SagaProgress) { self.progress = progress }

    /// Waits until the saga differs from the previous element. The first call does not wait for a
    /// change.
    ///
    /// - Returns: The saga's current state, or `nil` if the previous element had ended or was
    ///   stuck.
    /// - Throws: `KVError`: `notFound` if the saga does not exist or is no longer retained,
    ///   `cancelled` if the task is cancelled, or a common error (see `Client`). An error does not
    ///   affect the saga itself.
    public mutating func next() async throws(KVError) -> Saga? {
      if let last, last.state.isEnd || last.state == .stuck { return nil }
      if last != nil, progress.waitsForEnd { try await sleep() }
      while true {
        if let deadline = progress.deadline, deadline.remaining == .zero {
          throw KVError(
            .unknown, .deadlineExceeded,
            "it did not end within the timeout, and may still be running")
        }
        let options = progress.deadline?.options ?? progress.options
        let found = try await progress.client.saga(
          progress.id, waitsForEnd: progress.waitsForEnd, options)
        guard let saga = found else {
          throw KVError(
            .rejected, .notFound, "saga '\(progress.id)' does not exist or is no longer retained")
        }
        if saga != last {
          last = saga
          pause = SagaProgress.firstPause
          return saga
        }
        try await sleep()
      }
    }

    private mutating func sleep() async throws(KVError) {
      let awaited: Int = progress.waitsForEnd ? progress.client.awaitedSagas.withLock { $0 } : 0
      let share: Duration = Swift.min(
        SagaProgress.pausePerSaga * awaited, began.duration(to: .now) * 2)
      let time: Duration = Swift.max(pause, share)
      do {
        try await Task.sleep(for: Swift.min(time, progress.deadline?.remaining ?? time))
      } catch {
        throw KVError(.rejected, .cancelled, "the task watching the saga was cancelled")
      }
      pause = Swift.min(pause * 2, SagaProgress.longestPause)
    }

    /// Waits for the next change of the saga, like `next()`.
    ///
    /// - Parameter actor: The actor to which the caller is isolated, if any.
    /// - Returns: The saga's current state, or `nil` if the previous element had ended or was
    ///   stuck.
    /// - Throws: The same errors as `next()`.
    public mutating func next(
      isolation actor: isolated (any Actor)?
    ) async throws(KVError) -> Saga? {
      try await next()
    }
  }

  /// Creates an iterator. No request is sent until `next()` is called.
  ///
  /// - Returns: An iterator whose first element is the saga's current state.
  public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(self) }
}

extension Client {
  /// Follows a saga until it ends or is stuck.
  ///
  /// - Parameters:
  ///   - id: The saga ID.
  ///   - options: Options for the call. The timeout applies to each poll; the keyspace is ignored.
  /// - Returns: A sequence that yields the saga's current state and then each change that polling
  ///   finds. Errors are thrown during iteration.
  public func progress(ofSaga id: String, options: Options = Options()) -> SagaProgress {
    SagaProgress(client: self, id: id, options: options)
  }
}

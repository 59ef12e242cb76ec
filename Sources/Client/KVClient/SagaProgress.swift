/// A saga each time that it has changed, until it has ended or needs a person.
///
///     for try await saga in client.progress(ofSaga: id) { print(saga.state) }
public struct SagaProgress: AsyncSequence, Sendable {
  /// The saga as it was read.
  public typealias Element = Saga
  /// What reading it may fail with.
  public typealias Failure = KVError

  private static let firstPause = Duration.milliseconds(2)
  private static let longestPause = Duration.milliseconds(500)

  fileprivate let client: Client
  fileprivate let id: String
  fileprivate let options: Options

  /// Asks for the saga again and again, less often while it does not change.
  public struct AsyncIterator: AsyncIteratorProtocol {
    fileprivate let progress: SagaProgress
    private var last: Saga?
    private var pause = SagaProgress.firstPause

    fileprivate init(_ progress: SagaProgress) { self.progress = progress }

    /// The saga as it is now, once it differs from the last one; `nil`: there was an end. Throws
    /// `notFound` where there is no such saga, or it is forgotten, and `cancelled` where the task
    /// is.
    public mutating func next() async throws(KVError) -> Saga? {
      if let last, last.state.isEnd || last.state == .stuck { return nil }
      while true {
        guard let saga = try await progress.client.saga(progress.id, options: progress.options)
        else {
          throw KVError(
            .rejected, .notFound, "there is no saga '\(progress.id)', or it is forgotten")
        }
        if saga != last {
          last = saga
          pause = SagaProgress.firstPause
          return saga
        }
        do {
          try await Task.sleep(for: pause)
        } catch {
          throw KVError(.rejected, .cancelled, "the task that watches the saga was cancelled")
        }
        pause = Swift.min(pause * 2, SagaProgress.longestPause)
      }
    }

    /// The same, for a caller's actor.
    public mutating func next(
      isolation actor: isolated (any Actor)?
    ) async throws(KVError) -> Saga? {
      try await next()
    }
  }

  /// Begins with the saga as it is now.
  public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(self) }
}

extension Client {
  /// The saga of that id each time that it has changed, as it is now first.
  public func progress(ofSaga id: String, options: Options = Options()) -> SagaProgress {
    SagaProgress(client: self, id: id, options: options)
  }
}

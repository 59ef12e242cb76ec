internal import KVBase
internal import KVCommand
internal import KVNodeCore
internal import KVRedisCommands
internal import KVState

/// Runs the core's Redis jobs. A job first runs on the event loop. If it needs a record from disk,
/// runs a script or takes long, it runs again in the background. Call `run` only through the
/// `WriteGate`.
final class RedisScheduler<IO: WorkerIO> {
  private let runner: CoreRunner<IO>
  private let machines: StateMachines<IO.Store>
  private let jobs: JobRunner

  init(_ runner: CoreRunner<IO>, _ machines: StateMachines<IO.Store>, _ jobs: JobRunner) {
    (self.runner, self.machines, self.jobs) = (runner, machines, jobs)
  }

  /// The core has failed the calls of a group that is no longer open.
  func run(_ job: RedisJob) throws(StorageError) {
    guard let inline = try prepare(job, isInline: true) else { return }
    if let outcome = try inline() { return Self.finish(job, outcome, runner) }
    guard let work = try prepare(job, isInline: false) else { return }
    runner.inBackground(.redis, work) { [runner] (outcome) throws(StorageError) in
      guard let outcome else { throw .misuse("a Redis job of \(job.group) could not read a view") }
      Self.finish(job, outcome, runner)
    }
  }

  private static func finish(_ job: RedisJob, _ outcome: RedisJob.Outcome, _ runner: CoreRunner<IO>)
  {
    let now = runner.io.now
    runner.withLoad { RedisLoad.count(job, outcome, into: &$0, now: now.instant) }
    runner.step(.executed(job.number, job.group, outcome), now: now)
  }

  /// The work returns `nil` if it would block.
  private func prepare(_ job: RedisJob, isInline: Bool) throws(StorageError)
    -> (() throws(StorageError) -> RedisJob.Outcome?)?
  {
    guard let (reader, context, answers) = try machines.begin(job, isInline: isInline) else {
      return nil
    }
    return { [jobs] () throws(StorageError) in
      do throws(ReadFailure) {
        return try jobs.run(job.calls, answers: answers, on: reader, context)
      } catch {
        if case .storage(let error) = error { throw error }
        return nil
      }
    }
  }
}

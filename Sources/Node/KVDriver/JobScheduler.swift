internal import KVBase
internal import KVNodeContract
internal import KVNodeCore
internal import KVState

/// Passes the core's leader jobs to the `JobRunner`. A job first runs on the event loop. If it
/// would block there or take long, it runs again in the background. Call `run` only through the
/// `WriteGate`.
struct JobScheduler<IO: WorkerIO, Jobs: JobRunner> {
  let runner: CoreRunner<IO>
  let machines: StateMachines<IO.Store>
  let jobs: Jobs

  /// The core has failed the calls of a group that is no longer open.
  func run(_ job: LeaderJob) throws(StorageError) {
    guard let inline = try jobs.prepare(job, on: machines, isInline: true) else { return }
    if let outcome = try inline() { return finish(job, outcome) }
    guard let work = try jobs.prepare(job, on: machines, isInline: false) else { return }
    runner.inBackground(.leaderJob, work) { (outcome) throws(StorageError) in
      guard let outcome else { throw .misuse("a job of \(job.group) could not read a view") }
      finish(job, outcome)
    }
  }

  private func finish(_ job: LeaderJob, _ outcome: LeaderJob.Outcome) {
    let now = runner.io.now
    runner.withLoad { jobs.sample(job, outcome, into: &$0, now: now.instant) }
    runner.step(.executed(job.number, job.group, outcome), now: now)
  }
}

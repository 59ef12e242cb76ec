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
  let threads: JobThreads<IO>
  let jobs: Jobs

  /// The core has failed the calls of a group that is no longer open.
  func run(_ job: LeaderJob) throws(StorageError) {
    let unwrapped = jobs.unwrap(job)
    if !job.calls[0].needsThread {
      guard let inline = try jobs.prepare(unwrapped, on: machines, isInline: true) else { return }
      if let outcome = try inline() { return finish(job, unwrapped, outcome) }
    }
    guard let work = try jobs.prepare(unwrapped, on: machines, isInline: false) else { return }
    threads.run(work, for: job) { finish(job, unwrapped, $0) }
  }

  private func finish(_ job: LeaderJob, _ unwrapped: Jobs.Job, _ outcome: LeaderJob.Outcome) {
    let now = runner.io.now
    runner.withLoad { jobs.sample(unwrapped, outcome, into: &$0, now: now.instant) }
    runner.step(.executed(job.number, job.group, outcome), now: now)
  }
}

/// Shares a worker's threads for leader jobs between users. One user gets at most half of them,
/// unless authentication is off.
///
/// A job holds up the writes of its group even while it waits for a thread. After a short wait, it
/// therefore ends without results, and the core starts it again when the others have had a turn.
final class JobThreads<IO: WorkerIO> {
  private struct Waiting {
    let job: LeaderJob
    let work: JobRunner.Work
    let finish: (LeaderJob.Outcome) -> Void

    var user: String { job.calls[0].user }
  }

  private let runner: CoreRunner<IO>
  private let limit: Int
  /// The user of each running job.
  private var running: [String] = []
  /// Each group has at most one job in a term.
  private var waiting: [Waiting] = []
  /// The users who have recently got a thread, the latest one last.
  private var served: [String] = []

  init(_ runner: CoreRunner<IO>, limits: DriverLimits) {
    self.runner = runner
    limit = limits.jobThreads
  }

  func run(
    _ work: @escaping JobRunner.Work, for job: LeaderJob,
    then finish: @escaping (LeaderJob.Outcome) -> Void
  ) {
    waiting.append(Waiting(job: job, work: work, finish: finish))
    startNext()
  }

  /// Ends the jobs that have waited too long.
  func expire(now: Instant) {
    guard !waiting.isEmpty else { return }
    for next in exchange(&waiting, with: []) {
      if now < min(next.job.now.instant + DriverLimits.jobWait, next.job.calls[0].deadline) {
        waiting.append(next)
      } else {
        next.finish(LeaderJob.Outcome())
      }
    }
  }

  func discard() { waiting = [] }

  /// Prefers the user with the fewest threads, then the one who was served least recently, and then
  /// the earliest deadline. A job that is started again thus keeps its place.
  private func startNext() {
    func threads(of next: Waiting) -> Int { running.count { $0 == next.user } }
    func rank(_ at: Int) -> (Int, Int, Instant) {
      let next = waiting[at]
      return (threads(of: next), served.firstIndex(of: next.user) ?? -1, next.job.calls[0].deadline)
    }
    guard running.count < limit, let at = waiting.indices.min(by: { rank($0) < rank($1) }),
      waiting[at].user.isEmpty || threads(of: waiting[at]) < limit / 2
    else { return }
    let next = waiting.remove(at: at)
    running.append(next.user)
    served = served.filter { $0 != next.user }.suffix(DriverLimits.servedUsers - 1) + [next.user]
    runner.inBackground(.leaderJob, next.work) {
      [self, user = next.user, group = next.job.group, finish = next.finish]
      (outcome) throws(StorageError) in
      guard let outcome else { throw .misuse("a job of \(group) could not read a view") }
      if let at = running.firstIndex(of: user) { running.remove(at: at) }
      finish(outcome)
      expire(now: runner.io.now.instant)
      startNext()
    }
  }
}

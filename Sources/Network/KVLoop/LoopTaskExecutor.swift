/// Runs a task and its child tasks on an event loop. Unlike an actor, it also keeps the calls of
/// `@concurrent` functions there, so a request never changes threads.
package final class LoopTaskExecutor: TaskExecutor {
  package let loop: EventLoop

  package init(loop: EventLoop) { self.loop = loop }

  package func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    // The post fails only if the loop has ended, provided that there are fewer tasks than
    // `LoopLimits.loopPosts`.
    _ = loop.post {
      // The job can then enter the loop's actors without being queued again.
      unsafe job.runSynchronously(
        isolatedTo: self.loop.asUnownedSerialExecutor(), taskExecutor: self.asUnownedTaskExecutor())
    }
  }
}

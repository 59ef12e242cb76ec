import KVBase
import KVLog
import KVRedisCommands
import KVState

@testable import KVDriver
@testable import KVNodeContract
@testable import KVNodeCore

/// A worker beside the host's. Its node delivers its messages and its reports at once, unless a
/// test holds them back.
final class TestWorker: WorkerIO {
  typealias Store = MemoryState
  typealias Log = MemoryLog

  /// Messages wait while this is set.
  var isStalled = false
  /// Background jobs wait while this is set.
  var holdsJobs = false
  /// Reports wait while this is set.
  var holdsReports = false
  /// Reports wait while this is set and one of them has applied entries.
  var holdsAppliedReports = false
  /// Added to the next outputs.
  var injectedFatal: String?
  var messages: [WorkerMessage] = []
  private(set) var reports: [WorkerReport] = []
  private(set) var driver: WorkerDriver<TestWorker>?
  private var jobs: [BackgroundJob] = []
  private unowned let node: TestNode

  init(
    _ index: Int, of node: TestNode, _ recovery: NodeRecovery,
    _ stores: NodeStores<MemoryState, MemoryLog>
  ) {
    self.node = node
    var configuration = node.configuration
    configuration.workers = WorkerLayout(count: configuration.workers.count, index: index)
    let random = SeededRandom(seed: UInt64(configuration.node.rawValue) << 8 | UInt64(index))
    driver = WorkerDriver(
      PartitionWorker(configuration: configuration, recovery: recovery, random: random, now: now),
      stores: stores.split(for: configuration.workers), io: self,
      limits: DriverLimits().share(for: configuration.workers), jobs: RedisJobRunner()
    ) { [unowned self] in reports.append($0) }
    driver?.start()
  }

  /// Returns whether there was anything to do.
  func run() -> Bool {
    let hasInputs = !isStalled && !(messages.isEmpty && (holdsJobs || jobs.isEmpty))
    if hasInputs {
      for message in exchange(&messages, with: []) { driver?.receive(message) }
      for job in holdsJobs ? [] : exchange(&jobs, with: []) {
        job.run()
        driver?.complete(job)
      }
      driver?.endTurn()
    }
    let isHeld = holdsReports || holdsAppliedReports && reports.contains { !$0.applied.isEmpty }
    guard !isHeld, !reports.isEmpty else { return hasInputs }
    for report in exchange(&reports, with: []) { node.driver.step(.report(report)) }
    return true
  }

  var now: Now { node.now }
  func enqueue(_ work: LogWriter.Work) { node.enqueue(work) }
  func willExecute(_ outputs: inout NodeOutputs, now _: Now) {
    outputs.fatal = injectedFatal.take() ?? outputs.fatal
  }

  func stop(_ reason: StopReason) {
    if case .requestedByCore(let text) = reason { node.fatal = text } else { node.stop(reason) }
  }

  func submit(_ job: BackgroundJob) { jobs.append(job) }
}

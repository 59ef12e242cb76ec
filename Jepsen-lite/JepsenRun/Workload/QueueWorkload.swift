internal import JepsenCluster
internal import JepsenHistory
internal import KVBase

/// Pushes unique jobs to Redis lists and pops them from the other end.
struct QueueWorkload: Workload {
  static let name = "queue"

  /// Pushes and pops dominate in turn for this long, so that the queues both grow and run empty.
  private static let phaseNanoseconds: UInt64 = 3_000_000_000
  /// The time for which a blocking pop waits at the node.
  private static let blockSeconds = 0.25
  /// Exceeds the faults of the nemeses. A node may confirm a reply that it has written to an
  /// abandoned connection, and that job would be lost even with redelivery.
  private static let popTimeout = Duration.seconds(60)
  /// The drain of a queue ends after this many failed pops in a row.
  private static let maximumFailures = 10
  /// The drain of a queue ends after this many pops beyond two for each operation of the load.
  private static let sparePops = 1000

  private let queues: [String]
  private let redelivers: Bool

  init(keys: Int?, redelivers: Bool = false) {
    queues = (0..<(keys ?? 2)).map { "queue-\($0)" }
    self.redelivers = redelivers
  }

  var hotKey: String { queues[0] }
  var checks: [Check] { [.queue(redelivers: redelivers)] }
  var kinds: [HistoryOperation.Kind] { [.push, .pop] }

  func step(_ caller: Caller) async {
    let queue = queues[Int(caller.random.below(UInt64(queues.count)))]
    let isFilling = (caller.now / Self.phaseNanoseconds).isMultiple(of: 2)
    guard caller.random.chance(isFilling ? 7 : 2, in: 10) else {
      _ = await pop(queue, blocks: redelivers || caller.random.chance(1, in: 2), caller)
      return
    }
    let job = caller.uniqueText()
    let operation = caller.begin(.push, queue, value: .text(job))
    caller.end(operation, await caller.perform(.push(key: queue, value: Self.payload(of: job))))
  }

  /// Drains the queues. With redelivery, it also waits for missing jobs to return.
  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    var due = caller.now + QueueCheck.redeliveryNanoseconds
    for queue in queues {
      let done = history.filter { $0.key == queue && $0.outcome == .ok }
      var missing = Set(done.filter { $0.kind == .push }.map(\.value))
        .subtracting(done.filter { $0.kind == .pop }.map(\.value))
      var failures = 0
      for _ in 0..<(2 * history.count + Self.sparePops) where failures < Self.maximumFailures {
        let isLate = caller.now >= due
        let (outcome, job) = await pop(queue, blocks: redelivers, caller)
        failures = outcome == .done ? 0 : failures + 1
        if failures > 0 {
          due = caller.now + QueueCheck.redeliveryNanoseconds
          try? await Task.sleep(for: .milliseconds(200))
        } else if job != nil {
          missing.remove(job)
        } else if !redelivers || missing.isEmpty || isLate {
          break
        }
      }
    }
  }

  /// The history has only the name of a job, so the payload is verified here.
  private func pop(
    _ queue: String, blocks: Bool, _ caller: Caller
  ) async -> (CallResult.Outcome, job: HistoryValue?) {
    var operation = caller.begin(.pop, queue)
    let answer = await caller.perform(
      .pop(key: queue, blockSeconds: blocks ? Self.blockSeconds : nil), timeout: Self.popTimeout)
    if let payload = answer.value {
      let job = String(payload.prefix { $0 != ":" })
      operation.value = .text(payload == Self.payload(of: job) ? job : "corrupt \(payload)")
    }
    caller.end(operation, answer)
    return (answer.outcome, operation.value)
  }

  /// One job in five exceeds 1 KiB.
  private static func payload(of job: String) -> String {
    String(repeating: "\(job):", count: job.hasSuffix("0") || job.hasSuffix("5") ? 300 : 1)
  }
}

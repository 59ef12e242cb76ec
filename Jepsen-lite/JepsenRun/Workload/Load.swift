internal import JepsenCluster
internal import JepsenHistory
internal import JepsenSupport
internal import KVBase

/// Runs a workload on several clients. Each client executes one step at a time.
struct Load {
  var clients: Int
  /// Steps per second across all clients. 0 means that each client starts a step as soon as its
  /// previous step has finished.
  var rate: Int
  var timeout: Duration
  var seed: UInt64

  /// A client that falls this far behind schedule skips the missed steps, because a burst of them
  /// would only measure the backlog.
  private static let maximumLag = Duration.milliseconds(500)
  /// Timeout for the initial writes and the final reads.
  private static let finalTimeout = Duration.seconds(10)

  /// Number of callers, including the extra one that does the initial writes and the final reads.
  var stride: Int { clients + 1 }

  func caller(_ client: any SystemClient, _ number: Int, _ recorder: Recorder) -> Caller {
    Caller(
      client, number: number, of: stride, recorder: recorder,
      timeout: number == clients ? Self.finalTimeout : timeout,
      random: SeededRandom(seed: seed &* 1_000_003 &+ UInt64(number)))
  }

  /// Runs until the recorder's clock reaches `end` (in nanoseconds), `stop` is set, the recorder is
  /// full, or a call is unsupported. Then waits for the steps in progress.
  func run(
    _ workload: any Workload, _ connections: [any SystemClient], _ recorder: Recorder,
    until end: UInt64, _ stop: StopFlag
  ) async {
    precondition(
      connections.count == clients,
      "wrong number of client connections: got \(connections.count), expected \(clients)")
    await withTaskGroup(of: Void.self) { group in
      for (number, client) in connections.enumerated() {
        group.addTask { await self.runOne(number, client, workload, recorder, end, stop) }
      }
    }
  }

  @concurrent
  private func runOne(
    _ number: Int, _ client: any SystemClient, _ workload: any Workload, _ recorder: Recorder,
    _ end: UInt64, _ stop: StopFlag
  ) async {
    let caller = caller(client, number, recorder)
    // Use a separate random source for pacing, so that the workload's random choices do not change
    // when steps are due.
    var pacing = SeededRandom(seed: seed &* 7919 &+ UInt64(number))
    let interval = rate > 0 ? Duration.nanoseconds(1_000_000_000 * clients / rate) : .zero
    var next = ContinuousClock.now + interval * Double(pacing.below(1000)) / 1000
    while !stop.isSet, !recorder.isFull, recorder.unsupported == nil {
      if rate > 0 {
        let now = ContinuousClock.now
        if now < next {
          let left = UInt64(max(0, (next - now) / .nanoseconds(1)))
          // Do not wait for a step that would start after the end.
          if recorder.clock.now + left >= end { break }
          try? await Task.sleep(until: next)
        } else if now - next > Self.maximumLag {
          next = now
        }
        // Randomize the interval between 0.5 and 1.5 times the mean.
        next += interval * (0.5 + Double(pacing.below(1000)) / 1000)
      }
      if recorder.clock.now >= end { break }
      await workload.step(caller)
    }
  }
}

extension Load {
  init(_ arguments: RunArguments) {
    self.init(
      clients: arguments.clients, rate: arguments.rate,
      timeout: .milliseconds(arguments.timeoutMilliseconds), seed: arguments.seed)
  }
}

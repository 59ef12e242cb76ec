internal import JepsenCluster
internal import JepsenHistory
internal import JepsenNetwork
internal import JepsenSupport
internal import KVLoop

/// Overloads a cluster with puts, in steps of equal length.
///
/// The first fifth of the steps measure the capacity in a closed loop. The offered rate then rises
/// for two fifths, and stays at `factor` times the capacity for the rest.
struct FloodFault: Sendable {
  private static let stepMilliseconds: Int = 500
  private static let window: Int = 512

  let factor: Int
  let milliseconds: Int

  private var steps: Int { max(5, milliseconds / Self.stepMilliseconds) }
  private var measuringSteps: Int { steps / 5 }

  /// Returns the pace of the step that follows `samples`, or `nil` at the end.
  func pace(after samples: [FloodSample]) -> Flood.Pace? {
    guard samples.count < steps else { return nil }
    guard samples.count >= measuringSteps else { return .window(Self.window) }
    let risingSteps: Int = 2 * measuringSteps
    let step: Int = min(samples.count - measuringSteps + 1, risingSteps)
    return .rate(capacity(samples) * factor * step / risingSteps)
  }

  /// The median discounts the warm-up.
  private func capacity(_ samples: [FloodSample]) -> Int {
    let rates: [Int] = samples.prefix(measuringSteps).map(\.completed).sorted()
    return rates.isEmpty ? 0 : rates[rates.count / 2]
  }

  /// The flood took effect if it offered at least three quarters of its planned peak.
  func effect(of samples: [FloodSample], on nodes: [Int]) -> FaultEffect {
    let capacity: Int = capacity(samples)
    let peak: ArraySlice<FloodSample> = samples.dropFirst(3 * measuringSteps)
    func mean(_ rate: (FloodSample) -> Int) -> Int {
      peak.map(rate).reduce(0, +) / max(1, peak.count)
    }
    return FaultEffect(
      what: "\(FaultAction.flood(factor: factor))", nodes: nodes,
      proof: "the capacity was \(capacity) puts/s; at the peak, \(mean(\.offered))/s were offered, "
        + "\(mean(\.completed))/s completed in time, and \(mean(\.refused))/s were refused",
      tookEffect: capacity > 0 && 4 * mean(\.offered) >= 3 * factor * capacity, flood: samples)
  }

  func inject(into cluster: LocalCluster, _ clock: RunClock) async -> FaultEffect {
    do {
      guard let system = cluster.system as? KVSystem else {
        throw SystemProblem("the system under test is not kvnode")
      }
      let keyspace: String = try await system.prepareFloodKeyspace()
      let samples = try await run(cluster.layout.clientPorts, keyspace, clock)
      return effect(of: samples, on: cluster.present)
    } catch {
      var failed: FaultEffect = effect(of: [], on: cluster.present)
      failed.proof = "the flood did not start: \(error)"
      return failed
    }
  }

  private func run(
    _ ports: [UInt16], _ keyspace: String, _ clock: RunClock
  ) async throws -> [FloodSample] {
    let stop = StopFlag()
    return try await withTaskCancellationHandler {
      try await withCheckedThrowingContinuation { continuation in
        _ = NamedThread(name: "flood") {
          continuation.resume(
            with: Result { measure(try Flood(ports: ports, keyspace: keyspace), clock, stop) })
        }
      }
    } onCancel: {
      stop.set()
    }
  }

  private func measure(_ flood: Flood, _ clock: RunClock, _ stop: StopFlag) -> [FloodSample] {
    var samples: [FloodSample] = []
    while !stop.isSet, let pace = pace(after: samples) {
      let counts: FloodCounts = flood.run(pace, milliseconds: milliseconds / steps)
      samples.append(
        FloodSample(
          nanoseconds: clock.now - counts.nanoseconds / 2,
          offered: counts.perSecond(counts.offered), completed: counts.perSecond(counts.completed),
          refused: counts.perSecond(counts.refused)))
    }
    return samples
  }
}

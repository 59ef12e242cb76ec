import JepsenHistory
import JepsenNetwork
import Testing

@testable import JepsenRun

@Suite struct FloodFaultTests {
  private let fault = FloodFault(factor: 4, milliseconds: 5000)

  /// Runs the steps against a model of a cluster, and of a generator with a maximum rate.
  private func samples(capacity: Int, generator: Int = .max) -> [FloodSample] {
    var samples: [FloodSample] = []
    while let pace = fault.pace(after: samples) {
      let offered = if case .rate(let rate) = pace { min(rate, generator) } else { capacity }
      samples.append(
        FloodSample(
          nanoseconds: 0, offered: offered, completed: capacity, refused: offered - capacity))
    }
    return samples
  }

  @Test func theRateRisesToAMultipleOfTheMeasuredCapacity() {
    let samples = samples(capacity: 10)
    #expect(samples.map(\.offered) == [10, 10, 10, 20, 30, 40, 40, 40, 40, 40])
    let effect = fault.effect(of: samples, on: [1])
    #expect(effect.tookEffect && effect.flood == samples)
    #expect(effect.proof.contains("40/s were offered, 10/s completed in time, and 30/s"))
  }

  @Test func aFloodThatMissesItsPeakHasNoEffect() {
    let interrupted = Array(samples(capacity: 10).prefix(4))
    for weak in [[], interrupted, samples(capacity: 0), samples(capacity: 10, generator: 29)] {
      #expect(!fault.effect(of: weak, on: [1]).tookEffect)
    }
  }

  @Test func aFloodNeedsPlaintextAndAFactorAboveOne() throws {
    let faults = try FaultSchedule.parse("at 1 s: flood 5 for 2 s")
    let secure = ClusterCapabilities(
      nodes: 3, hasFramedLinks: false, usesFaultLibrary: false, usesTLS: true)
    #expect(NemesisCatalog.problem(with: faults, secure)?.contains("omit --tls") == true)
    #expect(throws: FaultSchedule.Problem.self) {
      try FaultSchedule.parse("at 1 s: flood 1 for 2 s")
    }
  }
}

import KVBase
import Testing

@testable import KVGossip

/// A prober without members, which makes only the probes that a test requests.
private struct Probes {
  var prober: Prober
  private let table: MemberTable
  private var random = SeededRandom(seed: 1)
  private var now = Instant.zero

  init(usesLifeguard: Bool = true) {
    var settings = GossipSettings()
    settings.usesLifeguard = usesLifeguard
    prober = Prober(settings)
    table = MemberTable(settings)
  }

  /// Probes a silent member through three helpers, of which `nacks` send a nack. Returns the
  /// milliseconds until the helpers are asked, and until the member is suspected.
  @discardableResult mutating func silent(nacks: Int = 3) -> [Int] {
    var orders: [Prober.Action] = []
    var times: [Int] = []
    prober.detect(NodeID(2), now: now, into: &orders)
    for elapsed in stride(from: 50, through: 5_000, by: 50) {
      now = now + .milliseconds(50)
      orders = []
      prober.tick(table, now: now, &random, into: &orders)
      for case .probeIndirectly(_, let sequence) in orders {
        times.append(elapsed)
        prober.expectResponses(3, about: sequence)
        for _ in 0..<nacks { prober.nack(sequence) }
      }
      for case .suspect in orders { times.append(elapsed) }
    }
    return times
  }

  mutating func answered(isForAnother: Bool = false) {
    var orders: [Prober.Action] = []
    if isForAnother {
      prober.probe(NodeID(2), for: NodeID(3), sequence: 1, by: .datagram, now: now, into: &orders)
    } else {
      prober.detect(NodeID(2), now: now, into: &orders)
    }
    for case .ping(_, let sequence, _) in orders { _ = prober.acknowledged(sequence) }
  }

  /// Milliseconds from the first round of probes to the next.
  mutating func interval() -> UInt64 {
    var orders: [Prober.Action] = []
    prober.tick(table, now: now, &random, into: &orders)
    return (prober.nextDeadline - now).milliseconds
  }
}

/// The rules of Lifeguard (Dadgar, Phillips and Currey, 2018).
/// `GossipCoreTests.aSuspectedMemberIsInformed` covers the buddy system (§IV.C).
@Suite struct LifeguardTests {
  // MARK: §IV.A, local health aware probe

  @Test(arguments: 0...3) func onlyAMissingNackRaisesTheMultiplier(nacks: Int) {
    var probes = Probes()
    #expect(probes.silent(nacks: nacks) == [100, 400])
    #expect(probes.silent() == (nacks == 3 ? [100, 400] : [200, 800]))
  }

  @Test(arguments: [(0, 1), (1, 2), (8, 9), (20, 9)])
  func refutationsRaiseTheMultiplierUpToNine(refutations: Int, multiplier: Int) {
    var probes = Probes()
    for _ in 0..<refutations { probes.prober.suspectedByOthers() }
    #expect(probes.interval() == UInt64(200 * multiplier))
    #expect(probes.silent() == [100 * multiplier, 400 * multiplier])
  }

  @Test func anAnswerToItsOwnProbeLowersTheMultiplier() {
    var probes = Probes()
    for _ in 0..<2 { probes.silent(nacks: 0) }
    probes.answered(isForAnother: true)
    for multiplier in [3, 2, 1, 1] {
      #expect(probes.silent() == [100 * multiplier, 400 * multiplier])
      probes.answered()
    }
  }

  @Test func plainSWIMHasNoMultiplier() {
    var probes = Probes(usesLifeguard: false)
    probes.silent(nacks: 0)
    #expect(probes.silent() == [100, 400])
  }

  // MARK: §IV.B, local health aware suspicion

  private func suspicion(members: Int) -> Suspicion {
    Suspicion(by: [NodeID(1)], members: members, GossipSettings(), now: .zero)
  }

  private func timeout(_ suspicion: Suspicion) -> UInt64 {
    (suspicion.deadline - Instant.zero).milliseconds
  }

  /// The timeout is max − (max − min) · log(C + 1) / log(K + 1), with K = 3. Only the first K
  /// confirmations are forwarded.
  @Test func independentConfirmationsShortenASuspicion() {
    var suspicion = suspicion(members: 100)
    let steps: [(source: UInt32, isNews: Bool, timeout: UInt64)] = [
      (1, false, 5040), (2, true, 2940), (2, false, 2940), (3, true, 1713), (4, true, 840),
      (5, false, 840),
    ]
    for step in steps {
      let isNews = suspicion.confirm(by: [NodeID(step.source)])
      #expect(
        isNews == step.isNews && timeout(suspicion) == step.timeout, "\(step)")
    }
  }

  /// A cluster of fewer than five members cannot give three confirmations, and does not wait for
  /// them.
  @Test func theTimeoutDependsOnTheSizeOfTheCluster() {
    #expect([4, 5, 1000].map { timeout(suspicion(members: $0)) } == [840, 5040, 7200])
  }
}

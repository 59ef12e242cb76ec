import KVBase
import KVLeaderless
import Testing

@Suite struct ClockOffsetsTests {
  /// Wall clocks as offsets from the true time. Node 1 takes the measurements.
  private struct Clocks {
    var offsets = ClockOffsets()
    var own: Int64 = 0
    var others: [Int64]
    var instant: UInt64 = 5_000

    private static let epoch: Int64 = 1_700_000_000_000

    var now: Now {
      Now(
        instant: Instant(nanoseconds: instant * 1_000_000),
        wallMilliseconds: UInt64(Self.epoch + Int64(instant) + own))
    }

    /// The peer responds `there` after the request, and the response arrives `back` after that.
    mutating func roundTrip(_ peer: Int, there: UInt64 = 1, back: UInt64 = 1) {
      let sent = now.instant
      instant += there
      let physical = UInt64(Self.epoch + Int64(instant) + others[peer])
      instant += back
      offsets.recordMeasurement(
        NodeID(UInt32(peer) + 2), physical: physical, sent: sent, received: now.instant)
    }

    mutating func askAll() { for peer in others.indices { roundTrip(peer) } }
  }

  @Test func onlyTheWrongClockIsQuarantined() throws {
    for (own, others, isBad) in [
      (0, [0, 0], false), (0, [0, 10_000], false), (400, [0, 0], true), (-400, [0, 0], true),
      (240, [0, 0], false), (0, [0, 0, 5000, 5000], false), (5000, [0, 0, 0, 5000], true),
      // With two clocks, or two equal camps, the node cannot tell which is wrong.
      (5000, [0], false), (5000, [0, 0, 5000], false),
    ] as [(Int64, [Int64], Bool)] {
      var clocks = Clocks(own: own, others: others)
      clocks.askAll()
      let sentence = clocks.offsets.quarantineReason(now: clocks.now)
      #expect((sentence != nil) == isBad, "\(own) \(others): \(sentence ?? "good")")
    }
    var clocks = Clocks(own: -412, others: [0, 0])
    clocks.askAll()
    let sentence = try #require(clocks.offsets.quarantineReason(now: clocks.now))
    #expect(
      sentence
        == "this node's clock is 411 ms behind the clocks of the other nodes; correct the clock")
  }

  @Test func aComparisonIsConclusiveIfOnePeerAgreesOrTwoHaveResponded() {
    for (own, others, isConclusive) in [
      (0, [], false), (0, [0], true), (240, [0], true), (5000, [0], false), (-5000, [0], false),
      (5000, [0, 0], true), (0, [5000, -5000], true),
    ] as [(Int64, [Int64], Bool)] {
      var clocks = Clocks(own: own, others: others)
      clocks.askAll()
      #expect(clocks.offsets.isConclusive(now: clocks.now) == isConclusive, "\(own) \(others)")
    }
  }

  /// The monotonic clock reveals the jump before any peer has responded again.
  @Test func aJumpAndItsCorrectionAreDetectedAtOnce() {
    var clocks = Clocks(others: [3, -3])
    clocks.askAll()
    #expect(clocks.offsets.quarantineReason(now: clocks.now) == nil)
    clocks.own = 3_600_000
    #expect(clocks.offsets.quarantineReason(now: clocks.now) != nil)
    clocks.own = 0
    #expect(clocks.offsets.quarantineReason(now: clocks.now) == nil)
  }

  /// A hybrid clock never decreases, so it must not follow a wall clock that is briefly set ahead.
  @Test func aHybridClockDoesNotFollowAJump() {
    var clocks = Clocks(others: [3, -3])
    clocks.askAll()
    let before = clocks.now.wallMilliseconds
    #expect(clocks.offsets.physicalMilliseconds(now: clocks.now) == before)
    clocks.own = 3_600_000
    let during = clocks.offsets.physicalMilliseconds(now: clocks.now)
    #expect(during >= before && during < before + 10)
    clocks.own = -3_600_000
    #expect(clocks.offsets.physicalMilliseconds(now: clocks.now) == clocks.now.wallMilliseconds)
  }

  /// A slow response is imprecise. It must neither quarantine a good clock nor replace a better
  /// measurement.
  @Test func slowResponsesAreNotEvidence() {
    var clocks = Clocks(others: [0, 0])
    for peer in 0..<2 { clocks.roundTrip(peer, there: 1200, back: 0) }
    #expect(clocks.offsets.quarantineReason(now: clocks.now) == nil)
    clocks.own = 500
    clocks.askAll()
    #expect(clocks.offsets.quarantineReason(now: clocks.now) != nil)
    for peer in 0..<2 { clocks.roundTrip(peer, there: 0, back: 1200) }
    #expect(clocks.offsets.quarantineReason(now: clocks.now) != nil)
  }

  /// Peers may have set their clocks, so a response replaces an older one that it contradicts.
  @Test func aPeersClockChangeReplacesTheOldMeasurement() {
    var clocks = Clocks(others: [0, 0])
    clocks.askAll()
    clocks.others = [900, 900]
    for peer in 0..<2 { clocks.roundTrip(peer, there: 10, back: 10) }
    #expect(clocks.offsets.quarantineReason(now: clocks.now) != nil)
  }

  /// The node relies on its last measurement indefinitely. Possible drift is not evidence of a
  /// wrong clock.
  @Test func aNodeThatIsCutOffTrustsItsClock() {
    var clocks = Clocks(own: 101, others: [0, 0])
    clocks.askAll()
    clocks.instant += 600_000
    #expect(clocks.offsets.quarantineReason(now: clocks.now) == nil)
    // A step of the node's own clock is detected without another response.
    clocks.own += 400
    let sentence = clocks.offsets.quarantineReason(now: clocks.now)
    #expect(sentence?.hasSuffix("(measured 600 s ago); correct the clock") ?? false)
  }

  /// Peers that have stopped responding do not count while another peer responds.
  @Test func silentPeersAreForgotten() {
    var clocks = Clocks(others: [0, 700, 700, 700])
    clocks.askAll()
    #expect(clocks.offsets.quarantineReason(now: clocks.now) != nil)
    clocks.instant += 61_000
    clocks.roundTrip(0)
    #expect(clocks.offsets.quarantineReason(now: clocks.now) == nil)
  }

  /// A peer may report any time.
  @Test func extremeClocksDoNotTrap() {
    var offsets = ClockOffsets()
    let instant = Instant(nanoseconds: .max)
    for (node, physical) in [(2, 0), (3, UInt64.max), (4, .max), (5, .max)] as [(UInt32, UInt64)] {
      offsets.recordMeasurement(NodeID(node), physical: physical, sent: .zero, received: instant)
      offsets.recordMeasurement(NodeID(node), physical: physical, sent: instant, received: instant)
    }
    for wall in [0, UInt64.max] {
      let now = Now(instant: instant, wallMilliseconds: wall)
      _ = offsets.quarantineReason(now: now)
      #expect(offsets.physicalMilliseconds(now: now) <= wall)
      _ = offsets.quarantineReason(now: Now(instant: .zero, wallMilliseconds: wall))
    }
    #expect(offsets.quarantineReason(now: Now(instant: instant, wallMilliseconds: 0)) != nil)
  }
}

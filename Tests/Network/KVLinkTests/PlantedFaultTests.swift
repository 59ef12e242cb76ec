import KVBase
import KVWire
import Testing

@testable import KVLink

/// Each planted fault disables one rule of a link.
@Suite(.enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests {
  private let now = Instant(nanoseconds: 1_000_000_000)

  private func dialed() -> Link {
    var link = Link(dialing: .dialsAsNode, settings: .toNode, random: SeededRandom(seed: 9))
    _ = link.dial(now: now)
    return link
  }

  private func ready() -> Link {
    var link = dialed()
    _ = link.opened(now: now)
    _ = link.receive(.hello, Samples.hello(), now: now)
    _ = link.accept(isMonitored: true, now: now)
    return link
  }

  @Test func aLinkThatNeverReconnectsBreaksAnInvariant() {
    FaultPlanting.with(fault: LinkFault.linkNeverReconnects) {
      var link = ready()
      _ = link.closed(isRefused: false, now: now)
      #expect(link.brokenInvariant(now: now)?.contains("back-off delay") ?? false)
    }
  }

  @Test func eachFaultDisablesItsRule() {
    FaultPlanting.with(fault: LinkFault.linkNeverReconnects) {
      var link = ready()
      _ = link.closed(isRefused: false, now: now)
      #expect(link.tick(now: now + .seconds(3600)) == .none)
      #expect(link.otherSideAppeared(now: now) == .none)
    }
    FaultPlanting.with(fault: LinkFault.linkWithoutBackoff) {
      var link = dialed()
      let action = link.closed(isRefused: true, now: now)
      let reopens = if case .end(let end) = action { end.reopens } else { false }
      #expect(reopens)
    }
    FaultPlanting.with(fault: LinkFault.silentPeerUnnoticed) {
      var link = ready()
      #expect(link.tick(now: now + .seconds(3600)) == .sendPing)
    }
  }
}

package import KVBase

/// The failure detector's view of another member.
package struct MemberStatus: Sendable {
  package var node: NodeID
  package var address: String
  package var liveness: Liveness
  package var since: Instant
  package var software: String
  package var load: UInt16
  package var isIdle: Bool
  /// How far the member's clock is ahead of the local one. `nil` until it has responded to a
  /// direct probe.
  package var clockAheadMilliseconds: Int64?
  package var roundTrip: TimeAmount
  /// Whether several consecutive probes were acknowledged only over TCP, which suggests UDP loss.
  package var losesDatagrams: Bool
}

extension MemberTable.Member {
  var status: MemberStatus {
    MemberStatus(
      node: node, address: address, liveness: liveness, since: since, software: software,
      load: vitals.load, isIdle: vitals.isIdle, clockAheadMilliseconds: clockAheadMilliseconds,
      roundTrip: roundTrip, losesDatagrams: losesDatagrams)
  }
}

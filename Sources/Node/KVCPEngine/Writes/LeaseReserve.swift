package import KVCommand
internal import KVRaft

/// The room above the limits on proposals that keeps leases alive while a group is overloaded. See
/// `CPLimits.reservedProposals`.
package enum LeaseReserve {
  /// The uncommitted bytes by which a proposal may exceed its group's limit.
  static func bytes(of raft: borrowing RaftCore) -> Int {
    CPLimits.reservedBytes(above: raft.settings.uncommittedBytes)
  }

  /// Whether a client's command may use the reserve: it must be small and only maintain leases.
  package static func admits(_ body: CommandBody, bytes: Int) -> Bool {
    bytes <= CPLimits.reservedBytes / 16 && body.onlyMaintainsLeases
  }
}

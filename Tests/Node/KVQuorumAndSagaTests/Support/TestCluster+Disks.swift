import KVBase
import KVNodeContract
import KVWire

extension TestCluster {
  /// Gives the nodes the free space that causes `level`, and lets them react.
  func fill(_ positions: [Int], to level: DiskLevel) throws {
    let free: UInt64 =
      switch level {
      case .ample: 400
      case .low: 140
      case .full: 80
      case .critical: 10
      }
    try fill(positions, freeMiB: free)
  }

  /// The disks have 400 MiB and a reserve of 100 MiB.
  func fill(_ positions: [Int], freeMiB free: UInt64) throws {
    for at in positions {
      nodes[at].volumes = [Volume(.state, totalBytes: 400 << 20, freeBytes: free << 20)]
    }
    try run(milliseconds: 1_000)
  }
}

extension Reply {
  /// The reason if this is a refusal for lack of disk space, and otherwise `nil`.
  var diskFullReason: Reason? {
    guard case .failed(let failure) = self, failure.code == .resourceExhausted, failure.notStarted,
      failure.message.hasPrefix("disk full on node")
    else { return nil }
    return failure.reason
  }
}

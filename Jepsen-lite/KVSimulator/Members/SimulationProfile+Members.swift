extension SimulationOptions {
  /// The index of a founder that never starts. One seed in four has one if five nodes make random
  /// membership changes. All five are founders then, because three cannot bootstrap without one.
  var absentFounder: Int? {
    guard profile.changesMembers, profile.onlyChange == nil, profile.factors.isEmpty,
      profile.nodes == 5, seed % 4 == 2
    else { return nil }
    return Int(seed / 4 % 5)
  }

  /// Number of nodes in the cluster's first map.
  var founders: Int { absentFounder == nil ? profile.bootstrapNodes : profile.nodes }
}

/// Profiles with membership or address changes.
extension SimulationProfile {
  /// Number of nodes that bootstrap the cluster.
  var bootstrapNodes: Int {
    if let onlyChange { return onlyChange.addsNode ? nodes - 1 : nodes }
    return changesMembers && factors.isEmpty && !holdsWrites ? min(3, nodes) : nodes
  }

  /// Nodes join, leave and have their disks replaced, under the faults of `cp` except `wipe`.
  package static var members: SimulationProfile { cp.changingMembers(name: "members") }

  /// Like `members`, with an ap keyspace.
  package static var apMembers: SimulationProfile { ap.changingMembers(name: "ap-members") }

  /// Sagas transfer amounts while the partitions that coordinate them or hold their accounts move
  /// between nodes.
  package static var sagaMembers: SimulationProfile { sagas.changingMembers(name: "saga-members") }

  /// Three nodes have their disks replaced, under the faults of `cp` except `wipe`.
  package static var replaced: SimulationProfile { cp.changingMembers(name: "replaced", nodes: 3) }

  /// Membership changes whose replica moves are aborted, paused and limited.
  package static var aborts: SimulationProfile { cp.abortingMoves(name: "aborts") }
  package static var apAborts: SimulationProfile { apSiblings.abortingMoves(name: "ap-aborts") }

  private func abortingMoves(name: String) -> SimulationProfile {
    var profile = changingMembers(name: name)
    profile.interferesWithMoves = true
    return profile
  }

  /// The replication factor of five nodes goes from 1 to 3, 5 and 3. Faults are further apart than
  /// usual, because an ap move needs all of its replicas, and the changes must fit into the load.
  func changingReplication(as name: String) -> SimulationProfile {
    var profile = changingMembers(name: name)
    profile.factors = [1, 3, 5, 3]
    profile.meanGapNanoseconds = 1_500_000_000
    profile.longestFaultNanoseconds = 1_500_000_000
    return profile
  }

  /// The factor changes at random during membership changes, lost disks and aborted moves.
  func mixingInReplication(as name: String) -> SimulationProfile {
    var profile = self
    profile.name = name
    profile.interferesWithReplication = true
    return profile
  }

  /// Nodes move to new addresses. See `AddressOperator`.
  package static var addresses: SimulationProfile {
    var profile = SimulationProfile(name: "addresses")
    profile.changesAddresses = true
    return profile
  }

  func changingMembers(name: String, nodes: Int = 5) -> SimulationProfile {
    var profile = self
    profile.name = name
    profile.nodes = nodes
    profile.changesMembers = true
    // A `wipe` fault ends by putting the old disk back. If the node had been replaced in the
    // meantime, the cluster would refuse that disk.
    profile.faults.removeAll { $0.kind == .wipe }
    return profile
  }
}

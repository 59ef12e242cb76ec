/// Profiles in which members, or their addresses, change.
extension SimulationProfile {
  /// Nodes join, leave and come back with another disk, under everything.
  package static var members: SimulationProfile { cp.changingMembers(name: "members") }

  /// The same with an ap keyspace.
  package static var apMembers: SimulationProfile { ap.changingMembers(name: "ap-members") }

  /// Transfers between accounts, while their homes and accounts move to other nodes.
  package static var sagaMembers: SimulationProfile { sagas.changingMembers(name: "saga-members") }

  /// Three nodes that get new disks, under everything.
  package static var replaced: SimulationProfile { cp.changingMembers(name: "replaced", nodes: 3) }

  /// Members change, and their moves are aborted, paused and limited.
  package static var aborts: SimulationProfile { cp.abortingMoves(name: "aborts") }
  package static var apAborts: SimulationProfile { apSiblings.abortingMoves(name: "ap-aborts") }

  private func abortingMoves(name: String) -> SimulationProfile {
    var profile = changingMembers(name: name)
    profile.interferesWithMoves = true
    return profile
  }

  /// See `AddressOperator`.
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
    // A wiped node gets its disk back, which a replacement meanwhile would have fenced.
    profile.faults.removeAll { $0.kind == .wipe }
    return profile
  }
}

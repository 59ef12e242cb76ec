internal import KVBase

/// Majority calculations for one set of voters. A joint configuration applies them to both sets.
enum Quorum {
  /// Returns the size of a majority of `count` voters.
  static func size(of count: Int) -> Int { count / 2 + 1 }

  /// Returns the highest value that a majority of the voters has reached, or `nil` if there are no
  /// voters. The replicas are numbered `0..<positions`. `value` returns a replica's value, or `nil`
  /// if that replica is not a voter.
  ///
  /// The algorithm counts, for each value, how many voters have reached it. That is quadratic, but
  /// groups are small, and unlike sorting it allocates no memory.
  @inline(__always)
  static func reached(positions: Int, _ value: (Int) -> UInt64?) -> UInt64? {
    var voters = 0
    for position in 0..<positions where value(position) != nil { voters += 1 }
    guard voters > 0 else { return nil }
    let majority = size(of: voters)
    var best: UInt64 = 0
    for position in 0..<positions {
      guard let candidate = value(position), candidate > best else { continue }
      var count = 0
      for other in 0..<positions {
        if let reached = value(other), reached >= candidate { count += 1 }
      }
      if count >= majority { best = candidate }
    }
    return best
  }
}

/// The responses to a vote or pre-vote request.
struct VoteTally: Sendable {
  private(set) var granted: [ReplicaID] = []
  private(set) var refused: [ReplicaID] = []

  enum Outcome: Sendable { case won, lost, pending }

  mutating func reset() {
    granted.removeAll(keepingCapacity: true)
    refused.removeAll(keepingCapacity: true)
  }

  /// Records a response. A voter that refused may grant a repeated request. A grant is final for
  /// this tally, so a refusal that arrives after it is ignored.
  mutating func record(_ granted: Bool, from voter: ReplicaID) {
    guard !self.granted.contains(voter) else { return }
    if granted {
      refused.removeAll { $0 == voter }
      self.granted.append(voter)
    } else if !refused.contains(voter) {
      refused.append(voter)
    }
  }

  /// Returns `won` if a majority of every set of voters has granted its vote, and `lost` if the
  /// voters that have not refused are too few for that.
  func outcome(in configuration: GroupConfiguration) -> Outcome {
    let first = outcome(among: configuration.voters)
    guard configuration.isJoint else { return first }
    let second = outcome(among: configuration.outgoing)
    if first == .lost || second == .lost { return .lost }
    return first == .won && second == .won ? .won : .pending
  }

  private func outcome(among voters: [ReplicaID]) -> Outcome {
    let needed = Quorum.size(of: voters.count)
    var yes = 0
    var no = 0
    for voter in voters {
      if granted.contains(voter) { yes += 1 } else if refused.contains(voter) { no += 1 }
    }
    if yes >= needed { return .won }
    return voters.count - no < needed ? .lost : .pending
  }
}

internal import JepsenNetwork

/// One planned fault. Targets that depend on the leader are resolved when the fault starts.
struct FaultPlan: Hashable, Sendable, CustomStringConvertible {
  var nemesis: String
  /// Start time relative to the start of the load, or of the round for `MembershipNemesis`.
  /// `runNemeses` postpones a round while the cluster recovers from the previous one.
  var startMilliseconds: Int
  var lengthMilliseconds: Int
  var action: FaultAction
  /// Seed for the random choices made while the fault runs.
  var seed: UInt64
  /// Whether the fault's targets come from a schedule or from `--groups`.
  var hasGivenTargets = false

  var description: String {
    "\(seconds(startMilliseconds)) s +\(seconds(lengthMilliseconds)) s \(nemesis): \(action)"
  }

  private func seconds(_ milliseconds: Int) -> String {
    "\(milliseconds / 1000).\(milliseconds % 1000 / 100)"
  }
}

/// The kind of a fault and its parameters.
enum FaultAction: Hashable, Sendable, CustomStringConvertible {
  case partition(NetworkPartition)
  /// Links are cut one by one in the order of `cut`, then healed in the order of `heal`.
  case swizzle(cut: [NodeLink], heal: [NodeLink])
  /// The network partition is repeatedly applied and healed.
  case flapping(NetworkPartition, periodMilliseconds: Int)
  /// The fault affects the links that a cut of `scope` would, or all links between nodes.
  case traffic(TrafficFault, scope: NetworkPartition? = nil)
  case kill(NodeChoice)
  case pause(NodeChoice)
  case clock(NodeChoice, ClockFault)
  /// Each node's clocks run at their own rate, in thousandths of normal speed. Partway through the
  /// fault, the chosen node is also isolated. Isolating the leader tests its lease.
  case rates([Int], NodeChoice)
  /// A node's clocks run at the given rate, in thousandths of normal speed, and the node is
  /// isolated.
  case slowClocks(NodeChoice, Int)
  case powerLoss(NodeChoice)
  case disk(NodeChoice, DiskFault)
  case flipBits(NodeChoice, bits: Int)
  case members(MemberChange)
  /// Additional calls rise to this multiple of the cluster's capacity.
  case flood(factor: Int)

  var change: MemberChange? {
    if case .members(let change) = self { change } else { nil }
  }

  /// The rule that selects the fault's target nodes when the fault starts, or `nil` if the fault
  /// has no such rule. For `rates`, the rule selects the node that is isolated.
  var choice: NodeChoice? {
    switch self {
    case .partition(let partition), .flapping(let partition, _): partition.choice
    case .kill(let choice), .pause(let choice), .powerLoss(let choice), .clock(let choice, _),
      .disk(let choice, _), .flipBits(let choice, _), .rates(_, let choice),
      .slowClocks(let choice, _):
      choice
    case .traffic(_, let scope): scope?.choice
    case .swizzle, .members, .flood: nil
    }
  }

  /// Lead time that the fault needs before its start: to observe links before they are cut, to
  /// accumulate unsynced writes before a power loss, or to look up the leader.
  var preparationMilliseconds: Int {
    switch self {
    case .partition, .powerLoss: 500
    default: choice?.needsLeader ?? false ? 100 : 0
    }
  }

  /// The part of the system that a fault affects. The `mix` nemesis never combines two faults of
  /// the same family.
  enum Family: Hashable, Sendable { case network, process, clock }

  var families: Set<Family> {
    switch self {
    case .partition, .swizzle, .flapping, .traffic: [.network]
    case .kill, .pause, .powerLoss, .disk, .flipBits: [.process]
    case .clock: [.clock]
    case .members, .flood: []
    case .rates, .slowClocks: [.clock, .network]
    }
  }

  var description: String {
    switch self {
    case .partition(let partition): "\(partition)"
    case .swizzle(let cut, let heal):
      "cut \(cut.map(\.description).joined(separator: ", ")); heal "
        + heal.map(\.description).joined(separator: ", ")
    case .flapping(let partition, let period): "\(partition), toggled every \(period) ms"
    case .traffic(let fault, let scope): "\(fault)" + (scope.map { " on \($0.scheduleText)" } ?? "")
    case .members(let change): "\(change)"
    case .flood(let factor): "a flood of puts that rises to \(factor) times the capacity"
    case .kill(let choice): "kill \(choice)"
    case .pause(let choice): "pause \(choice)"
    case .clock(let choice, let fault): "\(choice): \(fault)"
    case .rates(let rates, let choice):
      "clocks run at " + rates.map { "\($0)/1000" }.joined(separator: ", ")
        + " of normal speed, then \(choice) is isolated"
    case .slowClocks(let choice, let rate):
      "\(choice): clocks run at \(rate)/1000 of normal speed, and the node is isolated"
    case .powerLoss(let choice): "power loss of \(choice)"
    case .disk(let choice, let fault): "\(choice): \(fault)"
    case .flipBits(let choice, let bits): "flip \(bits) bits in a file of \(choice)"
    }
  }
}

/// A fault that degrades links or resets their connections.
enum TrafficFault: Hashable, Sendable, CustomStringConvertible {
  case slow(delayMilliseconds: Int, jitterMilliseconds: Int)
  case throttle(bytesPerSecond: Int)
  case duplicate(perThousand: Int)
  case reorder(perThousand: Int)
  case flip(perThousand: Int)
  case reset(periodMilliseconds: Int)

  var description: String {
    switch self {
    case .slow(let delay, let jitter): "links delayed by \(delay) ms plus up to \(jitter) ms jitter"
    case .throttle(let rate): "links throttled to \(rate) bytes/s"
    case .duplicate(let share): "\(share) of 1,000 frames sent twice"
    case .reorder(let share): "\(share) of 1,000 frames swapped with the next frame"
    case .flip(let share): "a bit flipped in \(share) of 1,000 chunks of traffic"
    case .reset(let period): "a node's connections reset every \(period) ms"
    }
  }

  var rule: LinkRule {
    var rule = LinkRule()
    switch self {
    case .slow(let delay, let jitter):
      rule.delayNanoseconds = UInt64(delay) * 1_000_000
      rule.jitterNanoseconds = UInt64(jitter) * 1_000_000
    case .throttle(let rate): rule.bytesPerSecond = rate
    case .duplicate(let share): rule.duplicatePerThousand = share
    case .reorder(let share): rule.reorderPerThousand = share
    case .flip(let share): rule.flipPerThousand = share
    case .reset:
      rule.isCut = true
      rule.resets = true
    }
    return rule
  }
}

/// A fault of a node's wall clock.
enum ClockFault: Hashable, Sendable, CustomStringConvertible {
  /// The wall clock jumps once.
  case jump(milliseconds: Int)
  /// The wall clock repeatedly jumps back and forth.
  case strobe(milliseconds: Int, periodMilliseconds: Int)

  var milliseconds: Int {
    switch self {
    case .jump(let milliseconds), .strobe(let milliseconds, _): milliseconds
    }
  }

  var description: String {
    switch self {
    case .jump(let milliseconds): "wall clock shifted by \(milliseconds) ms"
    case .strobe(let milliseconds, let period):
      "wall clock shifted back and forth by \(milliseconds) ms every \(period) ms"
    }
  }
}

/// A fault of a node's disk.
enum DiskFault: Hashable, Sendable, CustomStringConvertible {
  /// The next fsync and all later ones fail.
  case failSync
  /// Writes fail because the disk is full.
  case full
  case slow(milliseconds: Int)
  /// An fsync blocks until the fault ends.
  case stalled

  var description: String {
    switch self {
    case .failSync: "fsync fails"
    case .full: "disk full"
    case .slow(let milliseconds): "every fsync takes \(milliseconds) ms longer"
    case .stalled: "fsync hangs"
    }
  }
}

internal import JepsenCluster
internal import KVBase

/// The capabilities of a test cluster. Faults that need more are rejected before the run starts.
struct ClusterCapabilities: Hashable, Sendable {
  var nodes: Int
  var hasFramedLinks: Bool
  var usesFaultLibrary: Bool
  var changesMembers = false
  var usesTLS = false
  var forwardsAsClient = false

  /// Explains why a fault that depends on frames is impossible, or returns `nil`. Flipped bits need
  /// only a checksum, which TLS also has.
  func problemWithFrames(flipsBits: Bool) -> String? {
    if forwardsAsClient, !flipsBits {
      return "would also hit the client connections of the front ends, and only connections "
        + "between peers tolerate it: omit --via"
    }
    if hasFramedLinks || usesTLS && flipsBits { return nil }
    return "needs length-prefixed frames, which "
      + (usesTLS ? "TLS hides from the proxies: omit --tls" : "the system under test does not use")
  }
}

/// A kind of fault, selected by name on the command line.
struct Nemesis: Sendable {
  var name: String
  /// One-line description for `--help`.
  var text: String
  /// Minimum number of nodes.
  var nodes = 1
  var needsFrames = false
  var needsFaultLibrary = false
  /// Whether the `mix` nemesis never picks this nemesis. Reasons include that it injects no fault,
  /// or that it causes more clock drift than the system's guarantees allow for.
  var isExcludedFromMix = false
  /// Range of a fault's duration, in milliseconds.
  var length = 5_000...10_000
  /// Chooses one fault for a cluster of the given nodes, or returns `nil` for no fault.
  var make: @Sendable ([Int], inout SeededRandom) -> FaultAction?
}

/// All nemeses, and the checks of whether a test cluster supports them.
enum NemesisCatalog {
  /// The name, description and minimum number of nodes of each nemesis, for `--help`.
  static var all: [(name: String, text: String, nodes: Int)] {
    (nemeses + [mix]).map { ($0.name, $0.text, $0.nodes) }
      + MemberChanges.nemeses.map { ($0.name, $0.text, 3) }
  }

  private static let membershipUnsupported =
    "membership changes are supported only by `jepsen-lite run --system kvnode`"
  private static let flipBytes = "flip-bytes"
  /// Name of the nemesis whose sides are given by `--groups`.
  static let partition = "partition"
  /// The nemesis name of a run whose faults come from an explicit schedule.
  static let schedule = "schedule"

  /// The nemesis that combines other nemeses at random. `FaultSchedule` chooses its faults, so its
  /// `make` closure returns `nil`.
  static let mix = Nemesis(
    name: "mix", text: "a seeded random mixture of the other nemeses, up to three at once",
    nodes: 3, make: { _, _ in nil })

  static let nemeses: [Nemesis] = [none] + partitions + traffic + processes + clocks + disks

  static func named(_ name: String) -> Nemesis? {
    (nemeses + [mix]).first { $0.name == name }
  }

  /// Returns the reason why these faults cannot be injected into such a cluster, or `nil` if they
  /// can.
  static func problem(with faults: [ScheduledFault], _ abilities: ClusterCapabilities) -> String? {
    for (at, fault) in faults.enumerated() {
      if let problem = problem(fault.action, abilities) { return "\(problem): \(fault)" }
      let clash = faults[..<at].first { $0.clashes(with: fault) }
      if let clash {
        return "two faults overlap on the same node, so ending one would also end the other: "
          + "\(clash); \(fault)"
      }
    }
    return nil
  }

  private static func problem(_ action: FaultAction, _ abilities: ClusterCapabilities) -> String? {
    // Assume that n1 is the leader. The assumption does not affect the nodes that the fault names
    // explicitly, which are the ones to validate.
    let named = action.choice?.nodes(of: abilities.nodes, leader: 1) ?? []
    var links: [NodeLink] = []
    switch action {
    case .partition(let partition), .flapping(let partition, _), .traffic(_, let partition?):
      links = Array(partition.cuts(nodes: abilities.nodes, leader: 1))
      if links.isEmpty, !named.contains(where: { $0 > abilities.nodes }) {
        return "the network partition cuts no links"
      }
    case .swizzle(let cut, let heal): links = cut + heal
    case .members where !abilities.changesMembers: return membershipUnsupported
    case .flood where !abilities.hasFramedLinks:
      return "a flood uses the native protocol in plaintext: omit --tls and --system etcd"
    case .disk, .slowClocks:
      if named.count > 1 { return "this kind of fault can target only one node" }
    case .rates(let rates, _) where rates.count != abilities.nodes && !abilities.changesMembers:
      return "expected one clock rate for each of the \(abilities.nodes) nodes"
    default: break
    }
    var groups: [[Int]] = []
    if case .partition(.groups(let given)) = action { groups = given }
    if case .flapping(.groups(let given), _) = action { groups = given }
    if case .traffic(_, .groups(let given)?) = action { groups = given }
    let all = named + groups.flatMap(\.self) + links.flatMap { [$0.from, $0.to] }
    let unknown = all.first {
      !(1...abilities.nodes).contains($0)
    }
    if let unknown { return "no node n\(unknown) in a cluster of \(abilities.nodes) nodes" }
    let flipsBits = if case .traffic(.flip, _) = action { true } else { false }
    if action.needsFrames, let problem = abilities.problemWithFrames(flipsBits: flipsBits) {
      return "this fault \(problem)"
    }
    let limit = KVSystem.backdatingMilliseconds
    if abilities.usesTLS, case .clock(_, let fault) = action, fault.milliseconds < -limit {
      return "with --tls, a clock can be set back by at most \(limit) ms, because the "
        + "certificates would not be valid yet"
    }
    if action.needsFaultLibrary, !abilities.usesFaultLibrary {
      return "this fault needs the fault library (LD_PRELOAD), which the tested system can't load"
    }
    return nil
  }

  /// Returns the nemeses that `mix` may use on such a cluster.
  static func mixture(_ abilities: ClusterCapabilities) -> [Nemesis] {
    nemeses.filter { !$0.isExcludedFromMix && problem($0, abilities) == nil }
  }

  /// Returns the reason why the named nemeses cannot be used, or `nil` if they can.
  static func problem(_ names: [String], _ abilities: ClusterCapabilities) -> String? {
    if names.isEmpty { return "specify at least one nemesis, or 'none' for no faults" }
    for name in names {
      if MemberChanges.isNemesis(name) {
        guard abilities.changesMembers else { return membershipUnsupported }
        continue
      }
      guard let nemesis = named(name) else {
        let known = all.map(\.name).joined(separator: ", ")
        return "unknown nemesis '\(name)': choose from \(known)"
      }
      if let problem = problem(nemesis, abilities) { return problem }
    }
    return nil
  }

  private static func problem(_ nemesis: Nemesis, _ abilities: ClusterCapabilities) -> String? {
    if abilities.nodes < nemesis.nodes {
      return "the nemesis \(nemesis.name) needs \(nemesis.nodes) nodes, but the cluster has "
        + "\(abilities.nodes): add --nodes \(nemesis.nodes)"
    }
    if nemesis.needsFrames,
      let problem = abilities.problemWithFrames(flipsBits: nemesis.name == flipBytes)
    {
      return "the nemesis \(nemesis.name) \(problem)"
    }
    if nemesis.needsFaultLibrary, !abilities.usesFaultLibrary {
      return "the nemesis \(nemesis.name) needs the fault library (LD_PRELOAD), which the "
        + "tested system can't load"
    }
    return nil
  }

  // MARK: Nemeses

  private static let none = Nemesis(
    name: "none", text: "no fault", isExcludedFromMix: true, make: { _, _ in nil })

  private static let partitions: [Nemesis] = [
    Nemesis(
      name: "isolate-leader", text: "isolate the leader from all other nodes", nodes: 2,
      make: { _, _ in .partition(.isolate(.leader)) }),
    Nemesis(
      name: "isolate-follower", text: "isolate a follower from all other nodes", nodes: 2,
      make: { nodes, random in .partition(.isolate(.follower(index(nodes.count - 1, &random)))) }),
    Nemesis(
      name: "halves", text: "split the network into a minority and a majority", nodes: 3,
      make: { nodes, random in .partition(.halves(order: shuffledNodes(nodes, &random))) }),
    Nemesis(
      name: partition, text: "split the network as given by --groups, such as n1,n2/n3",
      nodes: 2, isExcludedFromMix: true,
      make: { nodes, random in .partition(.halves(order: shuffledNodes(nodes, &random))) }),
    Nemesis(
      name: "bridge", text: "split the network in two, with one node that reaches both", nodes: 5,
      make: { nodes, random in .partition(.bridge(order: shuffledNodes(nodes, &random))) }),
    Nemesis(
      name: "ring",
      text: "each node reaches only its two neighbours, so each sees a different majority",
      nodes: 5, make: { nodes, random in .partition(.ring(order: shuffledNodes(nodes, &random))) }),
    Nemesis(
      name: "one-way",
      text: "a node, usually the leader, can send but not receive, or the reverse",
      nodes: 2,
      make: { nodes, random in
        let who = leaderOrAny(nodes, &random)
        return .partition(random.chance(1, in: 2) ? .deaf(who) : .mute(who))
      }),
    Nemesis(
      name: "swizzle", text: "cut links one by one, then heal them in a different order", nodes: 2,
      length: 6_000...10_000,
      make: { nodes, random in
        let links = NodeLink.among(nodes).shuffled(using: &random)
        let cut = Array(links.prefix(max(2, links.count * 2 / 3)))
        return .swizzle(cut: cut, heal: cut.shuffled(using: &random))
      }),
    Nemesis(
      name: "flapping", text: "repeatedly cut and heal a node's links", nodes: 2,
      make: { nodes, random in
        .flapping(
          .isolate(leaderOrAny(nodes, &random)),
          periodMilliseconds: 200 + 100 * index(9, &random))
      }),
  ]

  private static let traffic: [Nemesis] = [
    Nemesis(
      name: "slow-links", text: "delay traffic between nodes, with jitter", nodes: 2,
      make: { _, random in
        .traffic(
          .slow(
            delayMilliseconds: 5 + index(60, &random), jitterMilliseconds: 5 + index(60, &random)))
      }),
    Nemesis(
      name: "throttle", text: "limit the bandwidth between nodes", nodes: 2,
      make: { _, random in .traffic(.throttle(bytesPerSecond: 20_000 + index(60_000, &random))) }),
    Nemesis(
      name: "duplicate", text: "duplicate frames between nodes", nodes: 2, needsFrames: true,
      make: { _, random in .traffic(.duplicate(perThousand: 50 + index(250, &random))) }),
    Nemesis(
      name: "reorder", text: "reorder frames between nodes", nodes: 2,
      needsFrames: true,
      make: { _, random in .traffic(.reorder(perThousand: 50 + index(250, &random))) }),
    Nemesis(
      name: flipBytes, text: "flip bits in network traffic",
      nodes: 2, needsFrames: true,
      make: { _, random in .traffic(.flip(perThousand: 5 + index(30, &random))) }),
    Nemesis(
      name: "reset-connections", text: "reset the connections of nodes and clients", nodes: 1,
      make: { _, random in .traffic(.reset(periodMilliseconds: 300 + index(1200, &random))) }),
  ]

  private static let processes: [Nemesis] = [
    Nemesis(
      name: "kill-one", text: "kill -9 a random node, then restart it", length: 1_000...6_000,
      make: { nodes, random in .kill(.explicit([nodes[index(nodes.count, &random)]])) }),
    Nemesis(
      name: "kill-leader", text: "kill -9 the leader", length: 1_000...6_000,
      make: { _, _ in .kill(.leader) }),
    Nemesis(
      name: "kill-majority", text: "kill -9 a majority that includes the leader",
      length: 1_000...6_000,
      make: { nodes, random in .kill(.majority(order: shuffledNodes(nodes, &random))) }),
    Nemesis(
      name: "kill-all", text: "kill -9 all nodes at once", length: 500...3_000,
      make: { nodes, _ in .kill(.explicit(nodes)) }),
    Nemesis(
      name: "pause-leader",
      text: "pause the leader for longer than the election timeout, then resume it",
      length: 2_000...8_000, make: { _, _ in .pause(.leader) }),
    Nemesis(
      name: "pause-one", text: "pause a random node, then resume it",
      length: 2_000...8_000,
      make: { nodes, random in .pause(.explicit([nodes[index(nodes.count, &random)]])) }),
  ]

  private static let clocks: [Nemesis] = [
    Nemesis(
      name: "clock-jump", text: "set a node's wall clock forward or back",
      needsFaultLibrary: true,
      make: { nodes, random in
        let size = [500, 5_000, 60_000, 3_600_000][index(4, &random)]
        let amount = random.chance(1, in: 2) ? size : -size
        return .clock(leaderOrAny(nodes, &random), .jump(milliseconds: amount))
      }),
    Nemesis(
      name: "clock-strobe", text: "make a node's wall clock jump back and forth",
      needsFaultLibrary: true,
      make: { nodes, random in
        .clock(
          leaderOrAny(nodes, &random),
          .strobe(
            milliseconds: 100 + index(4_000, &random),
            periodMilliseconds: 50 + index(400, &random)))
      }),
    Nemesis(
      name: "clock-rate",
      text: "make clocks drift by up to 4 % (safe for leases), then isolate the leader",
      nodes: 2, needsFaultLibrary: true,
      make: { nodes, random in
        .rates((0..<(nodes.max() ?? 0)).map { _ in 960 + index(81, &random) }, .leader)
      }),
    Nemesis(
      name: "clock-rate-beyond",
      text: "almost stop the leader's clocks and isolate it; lease reads may be stale",
      nodes: 2, needsFaultLibrary: true, isExcludedFromMix: true,
      make: { _, random in .slowClocks(.leader, [10, 20, 50][index(3, &random)]) }),
  ]

  private static let disks: [Nemesis] = [
    Nemesis(
      name: "power-loss-one", text: "kill a node and discard its unsynced data",
      needsFaultLibrary: true, length: 1_000...5_000,
      make: { nodes, random in .powerLoss(leaderOrAny(nodes, &random)) }),
    Nemesis(
      name: "power-loss-majority", text: "power loss on a majority that includes the leader",
      needsFaultLibrary: true, length: 1_000...5_000,
      make: { nodes, random in .powerLoss(.majority(order: shuffledNodes(nodes, &random))) }),
    Nemesis(
      name: "power-loss-all", text: "power loss on all nodes at once", needsFaultLibrary: true,
      length: 500...3_000, make: { nodes, _ in .powerLoss(.explicit(nodes)) }),
    Nemesis(
      name: "fsync-error", text: "make a node's fsync fail; it must exit, and is then restarted",
      needsFaultLibrary: true,
      make: { nodes, random in .disk(leaderOrAny(nodes, &random), .failSync) }),
    Nemesis(
      name: "full-disk", text: "fill a node's disk temporarily", needsFaultLibrary: true,
      make: { nodes, random in .disk(leaderOrAny(nodes, &random), .full) }),
    Nemesis(
      name: "slow-disk", text: "delay a node's fsync calls", needsFaultLibrary: true,
      make: { nodes, random in
        .disk(leaderOrAny(nodes, &random), .slow(milliseconds: 20 + index(180, &random)))
      }),
    Nemesis(
      name: "stalled-disk", text: "block a node's fsync calls for several seconds",
      needsFaultLibrary: true,
      make: { nodes, random in .disk(leaderOrAny(nodes, &random), .stalled) }),
    Nemesis(
      name: "flip-bits", text: "stop a minority of nodes and flip bits in their files", nodes: 3,
      make: { nodes, random in
        let some = shuffledNodes(nodes, &random).prefix(1 + index((nodes.count - 1) / 2, &random))
        return .flipBits(.explicit(some.sorted()), bits: 1 + index(4, &random))
      }),
  ]

  // MARK: Random choices

  private static func index(_ bound: Int, _ random: inout SeededRandom) -> Int {
    Int(random.below(UInt64(max(bound, 1))))
  }

  private static func shuffledNodes(_ nodes: [Int], _ random: inout SeededRandom) -> [Int] {
    nodes.shuffled(using: &random)
  }

  /// Chooses the leader two times out of three, because faults on the leader reveal more. Otherwise
  /// chooses a random node.
  private static func leaderOrAny(_ nodes: [Int], _ random: inout SeededRandom) -> NodeChoice {
    random.chance(2, in: 3) ? .leader : .explicit([nodes[index(nodes.count, &random)]])
  }
}

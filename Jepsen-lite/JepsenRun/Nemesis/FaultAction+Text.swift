/// Formatting and parsing of faults in schedule syntax, such as `cut n3` or `kill n1,n2`.
extension FaultAction {
  /// Whether a schedule line includes the fault's seed, so that its random choices can be replayed.
  /// `fsync-error` also makes a random choice, but its seed is omitted.
  var isRandomized: Bool {
    switch self {
    case .traffic(.reset, _), .powerLoss, .flipBits: true
    default: false
    }
  }

  var needsFrames: Bool {
    switch self {
    case .traffic(.duplicate, _), .traffic(.reorder, _), .traffic(.flip, _): true
    default: false
    }
  }

  var needsFaultLibrary: Bool {
    switch self {
    case .clock, .rates, .slowClocks, .powerLoss, .disk: true
    default: false
    }
  }

  /// Returns this fault with its targets replaced by explicit node numbers, given the current
  /// `leader`. `present` lists the cluster members; `nil` means all nodes.
  func resolved(of nodes: Int, among present: [Int]? = nil, leader: Int?) -> FaultAction {
    let present = present ?? Array(1...nodes)
    func named(_ choice: NodeChoice) -> NodeChoice {
      .explicit(choice.nodes(among: present, leader: leader))
    }
    func named(_ partition: NetworkPartition) -> NetworkPartition {
      switch partition {
      case .isolate(let choice): .isolate(named(choice))
      case .halves(let order):
        .groups([order.prefix(order.count / 2).sorted(), order.dropFirst(order.count / 2).sorted()])
      case .groups, .links: partition
      case .bridge, .ring, .deaf, .mute:
        .links(
          partition.resolved(among: present, leader: leader).cuts(nodes: nodes, leader: leader)
            .sorted())
      }
    }
    return switch self {
    case .partition(let partition): .partition(named(partition))
    case .flapping(let partition, let period):
      .flapping(named(partition), periodMilliseconds: period)
    case .traffic(let fault, let scope): .traffic(fault, scope: scope.map { named($0) })
    case .swizzle, .members, .flood: self
    case .kill(let choice): .kill(named(choice))
    case .pause(let choice): .pause(named(choice))
    case .clock(let choice, let fault): .clock(named(choice), fault)
    case .rates(let rates, let choice): .rates(rates, named(choice))
    case .slowClocks(let choice, let rate): .slowClocks(named(choice), rate)
    case .powerLoss(let choice): .powerLoss(named(choice))
    case .disk(let choice, let fault): .disk(named(choice), fault)
    case .flipBits(let choice, let bits): .flipBits(named(choice), bits: bits)
    }
  }

  // MARK: Formatting

  var scheduleText: String {
    switch self {
    case .partition(let partition): "cut \(partition.scheduleText)"
    case .flapping(let partition, let period): "flap \(partition.scheduleText) every \(period) ms"
    case .swizzle(let cut, let heal):
      "cut-in-turn \(NetworkPartition.links(cut).scheduleText) "
        + "heal \(NetworkPartition.links(heal).scheduleText)"
    case .traffic(let fault, let scope):
      fault.scheduleText + (scope.map { " on \($0.scheduleText)" } ?? "")
    case .members(let change): "\(change)"
    case .flood(let factor): "flood \(factor)"
    case .kill(let choice): "kill \(choice.scheduleText)"
    case .pause(let choice): "pause \(choice.scheduleText)"
    case .clock(let choice, .jump(let amount)): "clock \(choice.scheduleText) by \(amount) ms"
    case .clock(let choice, .strobe(let amount, let period)):
      "clock \(choice.scheduleText) by \(amount) ms every \(period) ms"
    case .rates(let rates, let choice):
      "clock-rates \(rates.map(String.init).joined(separator: ",")) cut \(choice.scheduleText)"
    case .slowClocks(let choice, let rate): "clock-rate \(rate) of \(choice.scheduleText)"
    case .powerLoss(let choice): "power-loss \(choice.scheduleText)"
    case .disk(let choice, .failSync): "fsync-error \(choice.scheduleText)"
    case .disk(let choice, .full): "full-disk \(choice.scheduleText)"
    case .disk(let choice, .slow(let delay)): "slow-disk \(choice.scheduleText) by \(delay) ms"
    case .disk(let choice, .stalled): "stalled-disk \(choice.scheduleText)"
    case .flipBits(let choice, let bits): "flip-bits \(bits) on \(choice.scheduleText)"
    }
  }

  // MARK: Parsing

  /// An example of each kind of fault, with a description.
  static let examples = [
    ("cut n3", "isolate n3; `n1,n2/n3` lists both sides, `n1->n2` cuts one direction of a link"),
    ("cut leader", "the current leader; `follower` and `majority` also work, in other faults too"),
    ("flap n3 every 500 ms", "repeatedly isolate and reconnect n3"),
    ("cut-in-turn n1->n2,n2->n1 heal n2->n1,n1->n2", "cut, then heal, one link at a time"),
    ("slow 50 ms and 20 ms", "delay each message by 50 ms plus up to 20 ms of jitter"),
    ("slow 40 ms and 5 ms on n3", "delay only the links of n3; `on` takes any target of `cut`"),
    ("throttle 100000", "limit each link to this many bytes per second"),
    ("throttle 100000 on n1->n2", "limit only one direction of one link"),
    ("duplicate 50", "deliver 50 of 1,000 frames twice"),
    ("reorder 50", "swap 50 of 1,000 frames with the following frame"),
    ("flip-bytes 5", "corrupt 5 of 1,000 frames"),
    ("reset-connections every 500 ms", "reset all connections of a random node"),
    ("kill n1", "kill -9; the node is restarted when the fault ends"),
    ("pause n1", "suspend the process with SIGSTOP"),
    ("clock n1 by 5000 ms", "set the clock ahead; `by -5000 ms every 300 ms` jumps back and forth"),
    ("clock-rates 990,1010,1000 cut n1", "clock rate of each node (1000 is normal); isolate n1"),
    ("clock-rate 20 of n1", "run n1's clocks at 20/1000 of normal speed and isolate it"),
    ("power-loss n1", "kill -9 and discard unsynced data"),
    ("fsync-error n1", "make the node's syncs fail"),
    ("full-disk n1", "make the node run out of disk space"),
    ("slow-disk n1 by 20 ms", "delay each sync by this time"),
    ("stalled-disk n1", "block syncs until the fault ends"),
    ("flip-bits 3 on n1", "stop the node gracefully and flip bits in its files"),
    ("flood 5", "measure the capacity, then offer puts at up to 5 times that rate"),
    ("join n4", "add a node; join, remove and replace last until all replicas have moved"),
    ("remove n1", "move the node's replicas away, after which it exits"),
    ("replace n1", "kill -9, erase the data directory, and rejoin with an empty one"),
    ("replace-zone n1", "the same for all nodes in the zone of n1, which stays down for 5 s"),
    ("replicate 3", "set the replication factor; a run with this fault starts with factor 1"),
  ]

  private static func verb(_ order: String) -> Substring { order.prefix { $0 != " " } }

  /// Returns an example of the fault that starts with `verb`, or `nil` if there is no such fault.
  static func example(of verb: Substring) -> String? {
    examples.first { Self.verb($0.0) == verb }?.0
  }

  private static var verbList: String {
    var verbs: [Substring] = []
    for (order, _) in examples where verbs.last != verb(order) { verbs.append(verb(order)) }
    return verbs.joined(separator: ", ")
  }

  init(scheduleText words: inout ScheduleTokenizer) throws(FaultSchedule.Problem) {
    let verb = try words.word("a fault type")
    switch verb {
    case "cut": self = .partition(try NetworkPartition(scheduleText: &words))
    case "flap":
      let partition = try NetworkPartition(scheduleText: &words)
      self = .flapping(partition, periodMilliseconds: try words.period())
    case "cut-in-turn":
      let cut = try NodeLink.list(&words)
      try words.expect("heal")
      self = .swizzle(cut: cut, heal: try NodeLink.list(&words))
    case "slow", "throttle":
      let fault = try TrafficFault(verb, &words)
      let scope: NetworkPartition? =
        words.skip("on") ? try NetworkPartition(scheduleText: &words) : nil
      self = .traffic(fault, scope: scope)
    case "duplicate", "reorder", "flip-bytes", "reset-connections":
      self = .traffic(try TrafficFault(verb, &words))
    case "kill": self = .kill(try NodeChoice(scheduleText: &words))
    case "pause": self = .pause(try NodeChoice(scheduleText: &words))
    case "clock":
      let choice = try NodeChoice(scheduleText: &words)
      try words.expect("by")
      let amount = try words.milliseconds(-86_400_000...86_400_000)
      let period = words.next == "every" ? try words.period() : nil
      self = .clock(
        choice,
        period.map { .strobe(milliseconds: amount, periodMilliseconds: $0) }
          ?? .jump(milliseconds: amount))
    case "clock-rates":
      let word = try words.word("the clock rates")
      let rates = word.split(separator: ",").compactMap { Int($0) }
      guard rates.count == word.split(separator: ",").count, !rates.isEmpty,
        rates.allSatisfy((1...10_000).contains)
      else {
        throw .init(
          text: "invalid clock rates '\(word)': give one rate per node in thousandths of normal "
            + "speed, such as 990,1010,1000")
      }
      try words.expect("cut")
      self = .rates(rates, try NodeChoice(scheduleText: &words))
    case "clock-rate":
      let rate = try words.number(1...10_000)
      try words.expect("of")
      self = .slowClocks(try NodeChoice(scheduleText: &words), rate)
    case "power-loss": self = .powerLoss(try NodeChoice(scheduleText: &words))
    case "fsync-error": self = .disk(try NodeChoice(scheduleText: &words), .failSync)
    case "full-disk": self = .disk(try NodeChoice(scheduleText: &words), .full)
    case "stalled-disk": self = .disk(try NodeChoice(scheduleText: &words), .stalled)
    case "slow-disk":
      let choice = try NodeChoice(scheduleText: &words)
      try words.expect("by")
      self = .disk(choice, .slow(milliseconds: try words.milliseconds(1...60_000)))
    case "flip-bits":
      let bits = try words.number(1...1000)
      try words.expect("on")
      self = .flipBits(try NodeChoice(scheduleText: &words), bits: bits)
    case "flood": self = .flood(factor: try words.number(2...20))
    case "replicate":
      self = .members(MemberChange(kind: .replicate, factor: try words.number(1...7)))
    default:
      guard let kind = MemberChange.Kind(rawValue: String(verb)) else {
        throw .init(text: "unknown fault type '\(verb)': choose from \(Self.verbList)")
      }
      let nodes = try NodeChoice.nodes(try words.word("a node"))
      guard nodes.count == 1 else { throw .init(text: "a membership change takes a single node") }
      self = .members(MemberChange(kind: kind, node: nodes[0]))
    }
  }
}

extension NodeChoice {
  var scheduleText: String {
    switch self {
    case .leader: "leader"
    case .follower: "follower"
    case .majority: "majority"
    case .explicit(let nodes): nodes.map { "n\($0)" }.joined(separator: ",")
    }
  }

  init(scheduleText words: inout ScheduleTokenizer) throws(FaultSchedule.Problem) {
    let word = try words.word("a node")
    switch word {
    case "leader": self = .leader
    case "follower": self = .follower(0)
    case "majority": self = .majority(order: Array(1...9))
    case _ where word.first != "n":
      throw .init(
        text: "invalid node list '\(word)': use the form n1,n2, or leader, follower or majority")
    default: self = .explicit(try Self.nodes(word))
    }
  }

  /// Parses a node list such as `n1,n2`.
  static func nodes(_ word: Substring) throws(FaultSchedule.Problem) -> [Int] {
    let names = word.split(separator: ",", omittingEmptySubsequences: false)
    let nodes = names.compactMap { $0.first?.lowercased() == "n" ? Int($0.dropFirst()) : nil }
    guard nodes.count == names.count, Set(nodes).count == nodes.count else {
      throw .init(text: "invalid node list '\(word)': use the form n1,n2")
    }
    return nodes.sorted()
  }
}

extension NodeLink {
  /// Parses a list of links such as `n1->n2,n2->n1`.
  static func list(_ words: inout ScheduleTokenizer) throws(FaultSchedule.Problem) -> [NodeLink] {
    try list(try words.word("a link"))
  }

  static func list(_ word: Substring) throws(FaultSchedule.Problem) -> [NodeLink] {
    var links: [NodeLink] = []
    for name in word.split(separator: ",", omittingEmptySubsequences: false) {
      let ends = name.split(separator: ">", maxSplits: 1)
      guard ends.count == 2, ends[0].last == "-",
        let from = try NodeChoice.nodes(ends[0].dropLast()).first,
        let to = try NodeChoice.nodes(ends[1]).first, from != to
      else { throw .init(text: "invalid link '\(name)': use the form n1->n2") }
      links.append(NodeLink(from: from, to: to))
    }
    return links
  }
}

extension NetworkPartition {
  var scheduleText: String {
    switch self {
    case .isolate(let choice): choice.scheduleText
    case .groups(let groups):
      groups.map { NodeChoice.explicit($0).scheduleText }.joined(separator: "/")
    case .links(let links): links.map { "n\($0.from)->n\($0.to)" }.joined(separator: ",")
    // These cases have no schedule syntax. `FaultAction.resolved` converts them to groups or links.
    case .halves, .bridge, .ring, .deaf, .mute: "\(self)"
    }
  }

  /// Parses a network partition of the form `n3`, `n1,n2/n3` or `n1->n2`.
  init(scheduleText words: inout ScheduleTokenizer) throws(FaultSchedule.Problem) {
    let word = try words.word("a node")
    if word.contains(">") {
      self = .links(try NodeLink.list(word))
    } else if word.contains("/") {
      self = .groups(try Self.groups(word))
    } else {
      var single = ScheduleTokenizer(word)
      self = .isolate(try NodeChoice(scheduleText: &single))
    }
  }

  /// Parses the sides of a network partition, such as `n1,n2/n3`.
  static func groups(_ word: Substring) throws(FaultSchedule.Problem) -> [[Int]] {
    var groups: [[Int]] = []
    for group in word.split(separator: "/", omittingEmptySubsequences: false) {
      groups.append(try NodeChoice.nodes(group))
    }
    guard groups.count > 1, Set(groups.flatMap(\.self)).count == groups.flatMap(\.self).count else {
      throw .init(text: "invalid node groups '\(word)': list each node once, as in n1,n2/n3")
    }
    return groups
  }
}

extension TrafficFault {
  var scheduleText: String {
    switch self {
    case .slow(let delay, let jitter): "slow \(delay) ms and \(jitter) ms"
    case .throttle(let rate): "throttle \(rate)"
    case .duplicate(let share): "duplicate \(share)"
    case .reorder(let share): "reorder \(share)"
    case .flip(let share): "flip-bytes \(share)"
    case .reset(let period): "reset-connections every \(period) ms"
    }
  }

  fileprivate init(
    _ verb: Substring, _ words: inout ScheduleTokenizer
  ) throws(FaultSchedule.Problem) {
    switch verb {
    case "slow":
      let delay = try words.milliseconds(0...60_000)
      let jitter = words.skip("and") ? try words.milliseconds(0...60_000) : 0
      self = .slow(delayMilliseconds: delay, jitterMilliseconds: jitter)
    case "throttle": self = .throttle(bytesPerSecond: try words.bytes(1...1_000_000_000))
    case "duplicate": self = .duplicate(perThousand: try words.number(1...1000))
    case "reorder": self = .reorder(perThousand: try words.number(1...1000))
    case "flip-bytes": self = .flip(perThousand: try words.number(1...1000))
    default: self = .reset(periodMilliseconds: try words.period())
    }
  }
}

internal import JepsenCluster
internal import JepsenHistory
internal import JepsenNetwork
internal import KVBase
internal import KVCommandLine

/// Measures how the counters of a set of links have changed since this value was created.
struct LinkTraffic: Sendable {
  private let ruleStack: LinkRuleStack
  private let links: [Link]
  private let before: [LinkCounters]

  init(_ links: [Link], on ruleStack: LinkRuleStack) {
    self.links = links
    self.ruleStack = ruleStack
    before = links.map { ruleStack.counters($0) }
  }

  /// Returns the increase of a counter for each link, in the order in which the links were given.
  func since(_ field: any KeyPath<LinkCounters, UInt64> & Sendable) -> [UInt64] {
    zip(links, before).map { ruleStack.counters($0)[keyPath: field] - $1[keyPath: field] }
  }

  func total(_ field: any KeyPath<LinkCounters, UInt64> & Sendable) -> UInt64 {
    since(field).reduce(0, +)
  }
}

extension FaultInjection {
  /// How long traffic is observed before links are cut, to determine which links are in use.
  private static let observeMilliseconds = 400
  /// Grace period after a cut, during which bytes already in flight may still arrive.
  private static let effectDelayMilliseconds = 100

  // MARK: Network partitions

  mutating func cut(_ partition: NetworkPartition, _ leader: Int?) async -> FaultEffect {
    let cuts = partition.cuts(nodes: cluster.layout.nodes, leader: leader).sorted()
    let text = partition.text(nodes: cluster.layout.nodes, leader: leader)
    let nodes = partition.nodes(of: cluster.layout.nodes, leader: leader)
    // If only one direction of a link is cut, traffic must continue in the other direction.
    let open = cuts.map { NodeLink(from: $0.to, to: $0.from) }.filter { !cuts.contains($0) }
    let proof = await hold(cuts, open)
    return FaultEffect(what: text, nodes: nodes, proof: proof.text, tookEffect: proof.tookEffect)
  }

  /// Cuts links for the duration of the fault, and checks that the `open` links still carry
  /// traffic.
  mutating func hold(
    _ cuts: [NodeLink], _ open: [NodeLink]
  ) async -> (text: String, tookEffect: Bool) {
    let links = cuts.map(Link.init)
    let usual = LinkTraffic(links, on: cluster.linkRules)
    try? await Task.sleep(for: .milliseconds(Self.observeMilliseconds))
    let inUse = zip(cuts, usual.since(\.forwardedBytes)).filter { $0.1 > 0 }.map(\.0)
    await waitForStart()
    begin()
    let token = cluster.linkRules.addLayer(
      Dictionary(uniqueKeysWithValues: links.map { ($0, .cut) }))
    let traffic = LinkTraffic(links, on: cluster.linkRules)
    try? await Task.sleep(for: .milliseconds(Self.effectDelayMilliseconds))
    let leaks = LinkTraffic(links, on: cluster.linkRules)
    let back = LinkTraffic(open.map(Link.init), on: cluster.linkRules)
    await hold()
    let passed = leaks.total(\.forwardedBytes)
    let leaked = leaks.total(\.forwardedDatagrams)
    let dropped = traffic.total(\.droppedDatagrams)
    let stopped = zip(traffic.since(\.blockedBytes), traffic.since(\.refusedConnections)).map(+)
    let blocked = traffic.since(\.blockedBytes)
    let passedBack = back.total(\.forwardedBytes)
    cluster.linkRules.removeLayer(token)
    finish()
    let silent = silentPairs(inUse, cuts, stopped)
    var text =
      "bytes blocked: "
      + zip(cuts, blocked).filter { present.contains($0.0.from) && present.contains($0.0.to) }
      .map { "\($0) \(Measure.grouped($1))" }.joined(separator: ", ")
      + "; \(Measure.grouped(passed)) bytes passed through the cut links"
    if dropped + leaked > 0 { text += "; \(dropped) datagrams dropped, \(leaked) passed" }
    if !silent.isEmpty {
      text +=
        "; nothing was blocked on \(silent.map(\.description).joined(separator: ", "))"
        + ", although there was traffic before the cut"
    }
    if !open.isEmpty {
      text += "; \(Measure.grouped(passedBack)) bytes passed in the uncut direction"
    }
    let isOneWay = open.isEmpty || passedBack > 0
    let isTight = passed == 0 && leaked == 0
    return (text, stopped.contains { $0 > 0 } && isTight && silent.isEmpty && isOneWay)
  }

  /// Returns the links between running nodes on which the cut had no visible effect: they carried
  /// traffic before the cut, but nothing was blocked. Blocked traffic in either direction counts,
  /// because a node that only sends responses goes quiet when requests stop arriving.
  private func silentPairs(
    _ inUse: [NodeLink], _ cuts: [NodeLink], _ stopped: [UInt64]
  ) -> [NodeLink] {
    let blocking = zip(cuts, stopped).filter { $0.1 > 0 }.map(\.0)
    return inUse.filter { link in
      guard cluster.node(link.from).isRunning, cluster.node(link.to).isRunning else { return false }
      return !blocking.contains {
        $0 == link || $0 == NodeLink(from: link.to, to: link.from)
      }
    }
  }

  mutating func swizzle(_ order: [NodeLink], _ heal: [NodeLink]) async -> FaultEffect {
    let traffic = LinkTraffic(order.map(Link.init), on: cluster.linkRules)
    let token = cluster.linkRules.addLayer([:])
    var cut: [Link: LinkRule] = [:]
    let step = nanoseconds(450) / UInt64(max(order.count, 1))
    var next = startNanoseconds
    for link in order {
      cut[Link(link)] = .cut
      cluster.linkRules.replace(token, with: cut)
      next += step
      _ = await clock.wait(until: next)
    }
    next = startNanoseconds + nanoseconds(550)
    for link in heal {
      _ = await clock.wait(until: next)
      cut[Link(link)] = nil
      cluster.linkRules.replace(token, with: cut)
      next += step
    }
    await hold()
    cluster.linkRules.removeLayer(token)
    finish()
    let blocked = traffic.since(\.blockedBytes)
    let total = blocked.reduce(0, +)
    return FaultEffect(
      what: "\(order.count) links cut one by one and healed in a different order",
      nodes: present,
      proof: "bytes blocked: "
        + zip(order, blocked).map { "\($0) \(Measure.grouped($1))" }.joined(separator: ", "),
      tookEffect: total > 0)
  }

  mutating func flap(
    _ partition: NetworkPartition, _ leader: Int?, _ period: Int
  ) async -> FaultEffect {
    let cuts = partition.cuts(nodes: cluster.layout.nodes, leader: leader).sorted()
    let links = cuts.map(Link.init)
    let traffic = LinkTraffic(links, on: cluster.linkRules)
    let rules = Dictionary(uniqueKeysWithValues: links.map { ($0, LinkRule.cut) })
    let end = startNanoseconds + nanoseconds(1000)
    var times = 0
    while clock.now < end, !Task.isCancelled {
      let token = cluster.linkRules.addLayer(rules)
      _ = await clock.wait(until: clock.now + UInt64(period) * 1_000_000)
      cluster.linkRules.removeLayer(token)
      times += 1
      _ = await clock.wait(until: min(end, clock.now + UInt64(period) * 1_000_000))
    }
    finish()
    let blocked = traffic.total(\.blockedBytes)
    return FaultEffect(
      what: partition.text(nodes: cluster.layout.nodes, leader: leader)
        + ", toggled every \(period) ms",
      nodes: partition.nodes(of: cluster.layout.nodes, leader: leader),
      proof:
        "\(links.count) links cut \(times) times; \(Measure.grouped(blocked)) bytes blocked",
      tookEffect: blocked > 0)
  }

  // MARK: Degraded links

  mutating func degradeLinks(_ fault: TrafficFault, _ scope: NetworkPartition?, _ leader: Int?)
    async -> FaultEffect
  {
    if case .reset(let period) = fault { return await reset(every: period, fault.rule) }
    let nodes: Int = cluster.layout.nodes
    let chosen: [NodeLink]? = scope?.cuts(nodes: nodes, leader: leader).sorted()
    var links = (chosen ?? NodeLink.all(nodes)).map(Link.init)
    if case .flip = fault { links += (1...cluster.layout.nodes).flatMap(Link.clients) }
    let traffic = LinkTraffic(links, on: cluster.linkRules)
    let rule = fault.rule
    let token = cluster.linkRules.addLayer(
      Dictionary(uniqueKeysWithValues: links.map { ($0, rule) }))
    await hold()
    cluster.linkRules.removeLayer(token)
    finish()
    let (text, tookEffect) = Self.proof(of: fault, traffic)
    return FaultEffect(
      what: resolvedText(leader), nodes: scope?.nodes(of: nodes, leader: leader) ?? present,
      proof: text, tookEffect: tookEffect)
  }

  private static func proof(of fault: TrafficFault, _ traffic: LinkTraffic) -> (String, Bool) {
    func sentence(_ count: UInt64, _ what: String) -> (String, Bool) {
      let forwarded = Measure.grouped(traffic.total(\.forwardedBytes))
      return ("\(Measure.grouped(count)) \(what) (\(forwarded) bytes passed)", count > 0)
    }
    switch fault {
    case .slow, .throttle: return sentence(traffic.total(\.delayedBytes), "bytes delayed")
    case .duplicate: return sentence(traffic.total(\.duplicatedFrames), "frames sent twice")
    case .reorder: return sentence(traffic.total(\.reorderedFrames), "frames reordered")
    case .flip: return sentence(traffic.total(\.flippedBits), "bits flipped")
    case .reset: return sentence(traffic.total(\.resetConnections), "connections reset")
    }
  }

  private mutating func reset(every period: Int, _ rule: LinkRule) async -> FaultEffect {
    let count = cluster.layout.nodes
    let all = NodeLink.all(count).map(Link.init) + (1...count).flatMap(Link.clients)
    let traffic = LinkTraffic(all, on: cluster.linkRules)
    let end = startNanoseconds + nanoseconds(1000)
    var times = 0
    while clock.now < end, !Task.isCancelled {
      let endpoint = Endpoint.node(present[Int(random.below(UInt64(present.count)))])
      let hit = all.filter { $0.from == endpoint || $0.to == endpoint }
      let token = cluster.linkRules.addLayer(
        Dictionary(uniqueKeysWithValues: hit.map { ($0, rule) }))
      _ = await clock.wait(until: clock.now + 30_000_000)
      cluster.linkRules.removeLayer(token)
      times += 1
      _ = await clock.wait(until: min(end, clock.now + UInt64(period) * 1_000_000))
    }
    finish()
    let resets = traffic.total(\.resetConnections)
    let refused = traffic.total(\.refusedConnections)
    return FaultEffect(
      what: "\(times) times, a random node had all its connections reset", nodes: present,
      proof: "\(resets) connections reset, \(refused) refused", tookEffect: resets > 0)
  }
}

extension Link {
  init(_ link: NodeLink) { self.init(from: .node(link.from), to: .node(link.to)) }
}

internal import JepsenCluster
internal import JepsenFaults
internal import JepsenHistory
internal import JepsenNetwork
internal import JepsenSupport
internal import KVCommandLine

extension FaultInjection {
  private func handles(_ nodes: [Int]) -> [(node: Int, handle: FaultHandle)] {
    nodes.compactMap { node in cluster.node(node).faults.map { (node, $0) } }
  }

  private func noHandle(_ what: String, _ nodes: [Int]) -> FaultEffect {
    FaultEffect(
      what: what, nodes: nodes, proof: "the fault library (LD_PRELOAD) is not loaded in the nodes",
      tookEffect: false)
  }

  // MARK: Wall clock

  mutating func skewWallClocks(_ victims: [Int], _ fault: ClockFault) async -> FaultEffect {
    let hit = handles(victims)
    let what = "\(nodeList(victims)): \(fault)"
    guard hit.count == victims.count else { return noHandle(what, victims) }
    let before = hit.map { $0.handle.counters.clockReadsChanged }
    let since = RealClock.wall()
    for (_, handle) in hit {
      switch fault {
      case .jump(let milliseconds): handle.setWallOffset(milliseconds: milliseconds)
      case .strobe(let milliseconds, let period):
        handle.strobeWall(milliseconds: milliseconds, periodMilliseconds: period)
      }
    }
    let looks = await sampleClocks(hit.map(\.handle), fault, since: since)
    var parts: [String] = []
    var tookEffect = true
    for (at, (node, handle)) in hit.enumerated() {
      let changed = handle.counters.clockReadsChanged - before[at]
      parts.append(
        "n\(node): the wall clock was \(looks[at].text); "
          + "\(Measure.grouped(changed)) clock reads returned a skewed time")
      if changed == 0 || !looks[at].isAsExpected(fault) { tookEffect = false }
      handle.healClocks()
    }
    finish()
    return FaultEffect(
      what: what, nodes: victims, proof: parts.joined(separator: "; "), tookEffect: tookEffect)
  }

  /// Samples the wall clock values that the processes read, for the duration of the fault.
  private func sampleClocks(
    _ handles: [FaultHandle], _ fault: ClockFault, since: UInt64
  ) async -> [ClockSamples] {
    let end = startNanoseconds + nanoseconds(1000)
    var looks = [ClockSamples](repeating: ClockSamples(), count: handles.count)
    while clock.now < end, !Task.isCancelled {
      _ = await clock.wait(until: min(end, clock.now + 20_000_000))
      for (at, handle) in handles.enumerated() {
        let reading = handle.clockReading
        looks[at].add(reading.wallReal > since ? reading.wallOffsetNanoseconds : nil, fault)
      }
    }
    return looks
  }
}

/// Samples of the offset that a process observed on its wall clock.
struct ClockSamples {
  private var samples = 0
  private var skewed = 0
  private var correct = 0
  private var furthest: Int64 = 0

  /// - Parameter nanoseconds: The observed offset, or `nil` if the process has not read its clock
  ///   since the fault started. A reading from an earlier fault is not evidence for this one.
  mutating func add(_ nanoseconds: Int64?, _ fault: ClockFault) {
    samples += 1
    guard let nanoseconds else { return }
    if abs(nanoseconds) > abs(furthest) { furthest = nanoseconds }
    if abs(nanoseconds / 1_000_000 - Int64(fault.milliseconds)) <= 50 { skewed += 1 }
    if abs(nanoseconds) < 1_000_000 { correct += 1 }
  }

  /// Whether the samples show that the fault took effect. A strobe (a clock that jumps back and
  /// forth) must show both the skewed and the correct time. A single jump needs only one skewed
  /// sample, because the node may also be paused or down and read its clock late.
  func isAsExpected(_ fault: ClockFault) -> Bool {
    switch fault {
    case .jump: skewed > 0
    case .strobe: skewed > 0 && correct > 0
    }
  }

  var text: String {
    let seconds = Tenths.text(Double(furthest) / 1e9)
    return "\(furthest < 0 ? "" : "+")\(seconds) s off in \(skewed) of \(samples) samples"
  }
}

extension FaultInjection {
  // MARK: Clock rates

  /// Runs each node's clocks at its own rate. After 40 % of the fault's duration, also isolates the
  /// first node that `choice` selects, normally the leader. With lease reads, only the lease then
  /// prevents an isolated leader from serving stale reads.
  mutating func driftClocks(
    _ rates: [Int], _ choice: NodeChoice, _ leader: Int?
  ) async -> FaultEffect {
    let nodes = present.filter { $0 <= rates.count }
    let text = nodes.map { "n\($0) at \(rates[$0 - 1])/1000" }.joined(separator: ", ")
    let hit = handles(nodes)
    guard hit.count == nodes.count else { return noHandle("clocks of \(text)", nodes) }
    let before = hit.map { DriftSample($0.handle) }
    for (node, handle) in hit {
      handle.setRate(partsPerMillion: (rates[node - 1] - 1000) * 1000, scalesWaits: true)
    }
    await hold(forThousandths: 400)
    isolatedNode =
      choice == .leader
      ? await cluster.queryLeader()?.leader ?? leader
      : choice.nodes(among: nodes, leader: leader).first
    let victim = isolatedNode
    let cuts = NetworkPartition.isolate(.leader).cuts(nodes: cluster.layout.nodes, leader: victim)
      .sorted()
    let blocked = await block(cuts)
    let clocks = Self.readBack(hit, rates, before)
    for (_, handle) in hit { handle.healClocks() }
    finish()
    return FaultEffect(
      what:
        "clock rates changed (\(text)), then \(victim.map { "n\($0)" } ?? "no node") was "
        + "isolated",
      nodes: nodes, proof: "\(clocks.text); \(Measure.grouped(blocked)) bytes blocked",
      tookEffect: clocks.tookEffect && blocked > 0)
  }

  /// Slows a node's clocks and isolates the node at the same moment. If the node is a leader, it is
  /// cut off with a freshly renewed lease, which the slow clock makes expire too late.
  mutating func slowClocks(_ victims: [Int], _ rate: Int) async -> FaultEffect {
    guard let victim = victims.first else { return noHandle("clocks at \(rate)/1000", []) }
    let what = "n\(victim): clocks run at \(rate)/1000 of normal speed, and the node is isolated"
    let hit = handles([victim])
    guard !hit.isEmpty else { return noHandle(what, [victim]) }
    begin()
    let before = hit.map { DriftSample($0.handle) }
    for (_, handle) in hit {
      handle.setRate(partsPerMillion: (rate - 1000) * 1000, scalesWaits: true)
    }
    let cuts = NetworkPartition.isolate(.explicit([victim])).cuts(
      nodes: cluster.layout.nodes, leader: nil)
    let blocked = await block(cuts.sorted())
    var rates = [Int](repeating: 1000, count: cluster.layout.nodes)
    rates[victim - 1] = rate
    let clocks = Self.readBack(hit, rates, before)
    for (_, handle) in hit { handle.healClocks() }
    finish()
    return FaultEffect(
      what: what, nodes: [victim],
      proof: "\(clocks.text); \(Measure.grouped(blocked)) bytes blocked",
      tookEffect: clocks.tookEffect && blocked > 0)
  }

  /// Cuts links for the rest of the fault.
  ///
  /// - Returns: The number of bytes blocked.
  private func block(_ cuts: [NodeLink]) async -> UInt64 {
    let links = cuts.map(Link.init)
    let traffic = LinkTraffic(links, on: cluster.linkRules)
    let token = cluster.linkRules.addLayer(
      Dictionary(uniqueKeysWithValues: links.map { ($0, .cut) }))
    await hold()
    cluster.linkRules.removeLayer(token)
    return traffic.total(\.blockedBytes)
  }

  /// Checks that the clock rate fault took effect, by comparing each process's observed drift with
  /// the drift expected from its rate. Only drift since `before` counts, because an earlier fault
  /// may have left an offset.
  private static func readBack(
    _ hit: [(node: Int, handle: FaultHandle)], _ rates: [Int], _ before: [DriftSample]
  ) -> (text: String, tookEffect: Bool) {
    var parts: [String] = []
    var drifted = 0
    var targeted = 0
    for (at, (node, handle)) in hit.enumerated() where rates[node - 1] != 1000 {
      let drift = DriftSample(handle).since(before[at])
      targeted += 1
      parts.append(
        "n\(node): the monotonic clock drifted by \(drift.observed / 1_000_000) ms, "
          + "expected \(drift.expected / 1_000_000) ms")
      if drift.isAsExpected { drifted += 1 }
    }
    return (parts.joined(separator: "; "), targeted > 0 && drifted == targeted)
  }
}

/// The offset of a process's monotonic clocks in nanoseconds, both as the process last observed it
/// and as expected from the settings.
struct DriftSample: Hashable, Sendable {
  var observed: Int64
  var expected: Int64

  init(observed: Int64, expected: Int64) {
    self.observed = observed
    self.expected = expected
  }

  init(_ handle: FaultHandle) {
    let reading = handle.clockReading
    let boot = reading.bootOffsetNanoseconds
    let monotonic = reading.monotonicOffsetNanoseconds
    observed = abs(boot) > abs(monotonic) ? boot : monotonic
    expected = handle.monotonicOffsetNanoseconds
  }

  func since(_ before: DriftSample) -> DriftSample {
    DriftSample(observed: observed - before.observed, expected: expected - before.expected)
  }

  /// Whether the observed offset has the expected sign and at least half the expected size. The
  /// tolerance is needed because an idle process may not have read its clock recently.
  var isAsExpected: Bool {
    observed != 0 && expected != 0 && (observed < 0) == (expected < 0)
      && abs(observed) * 2 >= abs(expected)
  }
}

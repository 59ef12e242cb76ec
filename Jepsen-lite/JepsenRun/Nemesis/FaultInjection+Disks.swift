internal import Glibc
internal import JepsenCluster
internal import JepsenFaults
internal import JepsenSupport
internal import KVBase
internal import KVCommandLine

extension FaultInjection {
  /// Maximum time for which syncs are stalled before a power loss. The stall keeps recently written
  /// data unsynced.
  private static let stallMilliseconds = 400
  /// How long before a power loss the stall of syncs starts. Under a write load, this is long
  /// enough for at least one sync to block.
  private static let leadMilliseconds = 30
  /// A node whose sync failed must exit within this time after the fault's planned end.
  private static let exitTimeout = Duration.seconds(3)

  // MARK: Power loss

  mutating func losePower(_ victims: [Int]) async -> FaultEffect {
    let nodes = victims.map { cluster.node($0) }
    let what = "power loss of \(nodeList(victims))"
    let handles = nodes.compactMap(\.faults)
    guard handles.count == nodes.count else {
      return FaultEffect(
        what: what, nodes: victims,
        proof: "the fault library (LD_PRELOAD) is not loaded in the nodes",
        tookEffect: false)
    }
    // Start stalling syncs only just before the power loss. The last, unsynced writes should be
    // client data that the system must preserve, not only the system's own bookkeeping.
    await waitForStart(before: Self.leadMilliseconds)
    for handle in handles { handle.stall(forMilliseconds: Self.stallMilliseconds) }
    for _ in 0..<Self.stallMilliseconds / 5
    where handles.contains(where: { $0.counters.stalledNow == 0 }) {
      try? await Task.sleep(for: .milliseconds(5))
    }
    await waitForStart()
    begin()
    let ends = await Self.terminate(nodes)
    var parts: [String] = []
    var nodesWithDataLoss = 0
    for (at, handle) in handles.enumerated() {
      handle.endStall()
      let mode = PowerLoss.Mode.allCases[Int(random.below(UInt64(PowerLoss.Mode.allCases.count)))]
      do {
        let report = try PowerLoss.apply(handle, mode: mode, seed: random.next()) { [cluster] in
          cluster.holdsServedData([$0])
        }
        let damagesData = cluster.holdsServedData(report.files)
        if report.tookEffect, damagesData { nodesWithDataLoss += 1 }
        parts.append(
          "n\(victims[at]) (\(mode.rawValue)): \(report)"
            + (report.tookEffect && !damagesData ? " (no client data was affected)" : ""))
      } catch {
        parts.append("n\(victims[at]): \(error)")
      }
    }
    await hold()
    let problems = await start(nodes)
    finish()
    return FaultEffect(
      what: what, nodes: victims, proof: (parts + problems).joined(separator: "; "),
      tookEffect: nodesWithDataLoss > 0 && ends.allSatisfy { $0 == .signal(SIGKILL) })
  }

  // MARK: Disk faults

  mutating func injectDiskFault(_ victims: [Int], _ fault: DiskFault) async -> FaultEffect {
    guard let victim = victims.first, let handle = cluster.node(victim).faults else {
      return FaultEffect(
        what: "\(fault)", nodes: victims,
        proof: "the fault library (LD_PRELOAD) is not loaded in the nodes",
        tookEffect: false)
    }
    let node = cluster.node(victim)
    let before = handle.counters
    switch fault {
    case .failSync:
      node.allowExits("its fsync failed", expecting: cluster.expectedExits(under: .failedSync))
      handle.failSyncs(1_000_000)
    case .full:
      node.allowExits("its disk was full", expecting: cluster.expectedExits(under: .fullDisk))
      // Leave little space, so that even a node with few writes runs out.
      handle.limitSpace(toBytes: 4 << 10, countsOverwrites: true)
    case .slow(let milliseconds):
      handle.slowDisk(
        writeMicroseconds: 0, syncMicroseconds: milliseconds * 1000,
        jitterMicroseconds: milliseconds * 500)
    case .stalled: handle.stall(forMilliseconds: plan.lengthMilliseconds)
    }
    await hold()
    // Give a node whose first sync has only just failed some time to exit.
    if case .failSync = fault, handle.counters.syncsFailed > before.syncsFailed {
      _ = await node.process?.waitForExit(within: Self.exitTimeout)
    }
    node.checkForExit()
    let after = handle.counters
    let hasEnded = !node.isRunning
    var text: String
    let tookEffect: Bool
    switch fault {
    case .failSync:
      let failed = after.syncsFailed - before.syncsFailed
      text = "\(failed) fsync errors injected"
      tookEffect = failed > 0
      if tookEffect, !hasEnded {
        node.addFinding(
          NodeFinding(
            text: "n\(victim) kept running after \(failed) failed fsyncs: data that it "
              + "acknowledged may not be on its disk", isViolation: true))
      }
    case .full:
      let refused = after.spaceRefusals - before.spaceRefusals
      text = "ENOSPC returned \(refused) times"
      tookEffect = refused > 0
    case .slow:
      let delays = after.delays - before.delays
      let seconds = Double(after.delayNanoseconds - before.delayNanoseconds) / 1e9
      text = "\(Measure.grouped(delays)) disk calls delayed by \(Tenths.text(seconds)) s in total"
      tookEffect = delays > 0
    case .stalled:
      let stalls = after.stalls - before.stalls
      text = "\(stalls) disk calls stalled"
      tookEffect = stalls > 0
    }
    if case .failSync = fault, hasEnded { text += "; " + afterFailedSync(handle) }
    handle.healDisk()
    text += "; " + (await restart(node))
    finish()
    return FaultEffect(
      what: "n\(victim): \(fault)", nodes: victims, proof: text, tookEffect: tookEffect)
  }

  /// Simulates the uncertain outcome of a failed sync: discards the unsynced data half of the time.
  /// Returns a description of the result.
  private mutating func afterFailedSync(_ handle: FaultHandle) -> String {
    guard random.chance(1, in: 2) else { return "unsynced data was kept" }
    do {
      return "\(try PowerLoss.apply(handle, mode: .loseAll, seed: random.next()))"
    } catch {
      return "\(error)"
    }
  }

  /// Ends the period in which the node is allowed to exit, and restarts the node if it has exited.
  ///
  /// - Returns: A description of how the node reacted to the fault.
  private func restart(_ node: ClusterNode) async -> String {
    node.checkForExit()
    let status = node.allowedExitStatus
    let lastLine = node.lastLogLine
    node.disallowExits()
    guard let status else { return "the node kept running" }
    let problems = await start([node])
    return (["the node exited (\(status): \(lastLine)) and was restarted"] + problems)
      .joined(separator: "; ")
  }
}

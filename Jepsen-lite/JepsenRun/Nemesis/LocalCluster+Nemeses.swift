internal import Glibc
internal import JepsenCluster
internal import JepsenHistory
internal import JepsenSupport
internal import KVBase

extension LocalCluster {
  /// Maximum time that a run waits for the cluster to recover from a fault before it continues
  /// anyway.
  static let recoveryTimeout: Duration = .seconds(30)
  /// Minimum time between the wait for recovery and the next round of generated faults.
  static let minimumGapNanoseconds: UInt64 = 1_000_000_000

  var capabilities: ClusterCapabilities {
    ClusterCapabilities(
      nodes: present.count, hasFramedLinks: hasFramedLinks, usesFaultLibrary: usesFaultLibrary,
      usesTLS: system?.usesTLS ?? false, forwardsAsClient: system?.forwardsAsClient ?? false)
  }

  /// Injects the faults of a schedule, each at its own time and regardless of the earlier faults'
  /// results. Membership changes are the exception: each waits for the previous one, and is skipped
  /// if that one failed.
  func inject(
    _ faults: [ScheduledFault], clock: RunClock, hotKey: String
  ) async -> [FaultRecord] {
    startMonitor(clock: clock, hotKey: hotKey)
    let plans = faults.map(\.plan)
    let round = FaultRound(plans: plans.filter { $0.action.change == nil })
    async let others = inject(
      round, startingAt: UInt64(round.startMilliseconds) * 1_000_000, clock)
    var done: [FaultRecord] = []
    for plan in plans where plan.action.change != nil && done.allSatisfy(\.tookEffect) {
      done += await inject(
        FaultRound(plans: [plan]), startingAt: UInt64(plan.startMilliseconds) * 1_000_000, clock)
    }
    done += await others
    for fault in done { log(fault) }
    return done.sorted { $0.startNanoseconds < $1.startNanoseconds }
  }

  /// Generates a schedule from the nemeses and injects it round by round while the load runs. Logs
  /// each fault to `faults.jsonl`. The caller must have validated `names` with `NemesisCatalog`.
  func runNemeses(
    _ names: [String], groups: [[Int]]? = nil, seconds: Double, seed: UInt64, clock: RunClock,
    hotKey: String
  ) async -> [FaultRecord] {
    startMonitor(clock: clock, hotKey: hotKey)
    let milliseconds = Int(seconds * 1000)
    let rounds = FaultSchedule.make(
      names, milliseconds: milliseconds, seed: seed, capabilities, groups: groups)
    let end = UInt64(milliseconds) * 1_000_000
    var records: [FaultRecord] = []
    var notBefore: UInt64 = 0
    for round in rounds {
      let planned = UInt64(round.startMilliseconds) * 1_000_000
      let start = max(planned, notBefore)
      let length = UInt64(round.endMilliseconds - round.startMilliseconds) * 1_000_000
      // Stop if slow recoveries have delayed this round so much that it no longer fits in the run.
      if start > planned, start + length + 2_000_000_000 > end { break }
      let lead = round.plans.map(\.action.preparationMilliseconds).max() ?? 0
      guard await clock.wait(until: start - min(start, UInt64(lead) * 1_000_000)) else { break }
      var done = await inject(round, startingAt: start, clock)
      let (elapsed, trouble) = await waitUntilHealthy(within: Self.recoveryTimeout)
      for at in done.indices {
        done[at].proof +=
          trouble.map { "; the cluster was still unhealthy \(Tenths.text(elapsed)) s later: \($0)" }
          ?? "; all nodes were serving \(Tenths.text(elapsed)) s later"
        log(done[at])
      }
      records += done
      notBefore = clock.now + Self.minimumGapNanoseconds
    }
    return records
  }

  /// Injects the faults of one round concurrently. The first one starts at `start`.
  func inject(
    _ round: FaultRound, startingAt start: UInt64, _ clock: RunClock
  ) async -> [FaultRecord] {
    await withTaskGroup(of: (Int, FaultRecord?).self) { group in
      for (at, plan) in round.plans.enumerated() {
        let offset = UInt64(plan.startMilliseconds - round.startMilliseconds) * 1_000_000
        group.addTask {
          let lead = UInt64(plan.action.preparationMilliseconds) * 1_000_000
          // If the run is cancelled, skip the faults that have not started.
          guard await clock.wait(until: start + offset - min(start + offset, lead)) else {
            return (at, nil)
          }
          var injection = FaultInjection(cluster: self, plan: plan, clock: clock)
          injection.plannedNanoseconds = start + offset
          return (at, await injection.execute())
        }
      }
      var done: [(Int, FaultRecord)] = []
      for await case (let at, let record?) in group { done.append((at, record)) }
      return done.sorted { $0.0 < $1.0 }.map(\.1)
    }
  }

  func log(_ record: FaultRecord) {
    Scratch.append(record.jsonLine + "\n", to: layout.folder + "/faults.jsonl")
  }
}

extension RunClock {
  /// Sleeps until `instant`. Returns false if the task was cancelled.
  func wait(until instant: UInt64) async -> Bool {
    while true {
      let now = now
      if now >= instant { return !Task.isCancelled }
      do {
        try await Task.sleep(for: .nanoseconds(Int64(min(instant - now, 1_000_000_000))))
      } catch {
        return false
      }
    }
  }
}

extension FaultRecord {
  /// This record as a line of `faults.jsonl`.
  var jsonLine: String {
    "{\"nemesis\":\(JSON.quoted(nemesis)),\"what\":\(JSON.quoted(summary)),\"nodes\":["
      + nodes.map(String.init).joined(separator: ",")
      + "],\"start_ns\":\(startNanoseconds),\"end_ns\":\(endNanoseconds),\"reason\":"
      + JSON.quoted(reason) + ",\"proof\":" + JSON.quoted(proof) + ",\"bit\":\(tookEffect)}"
  }
}

internal import KVBase
internal import KVEtcdWire
internal import KVFrontEnd
internal import KVLoop
internal import KVWire

/// The health of a port, which its loops share. See Sources/FrontEnds/KVEtcd/README.md.
///
/// It reads only on demand, so that an idle keyspace's group stays idle. A read that finds no
/// leader starts an outage. The read is then repeated until a leader responds, and probes fail
/// without waiting for it.
final class PortHealth: Sendable {
  private enum Leader {
    case presumed
    /// The last read has failed.
    case missing
    /// Reads have failed for longer than an election takes.
    case lost
  }

  private let probe: KeyspaceProbe
  private let leader = Locked(Leader.presumed)
  private let linearizableRead = SharedCheck<EtcdError?>()
  private let serializableRead = SharedCheck<EtcdError?>()
  private let alarmSurvey = SharedCheck<[EtcdAlarm]>()

  init(frontEnd: FrontEnd, keyspace: ServedKeyspace) {
    probe = KeyspaceProbe(frontEnd: frontEnd, keyspace: keyspace.name, returned: keyspace.returned)
  }

  /// Whether the calls that require a leader must end.
  var isLeaderLost: Bool { !probe.frontEnd.hasMajority || leader.withLock { $0 == .lost } }

  /// Keeps `isLeaderLost` current, if it is called regularly.
  func monitorLeader(on executor: LoopTaskExecutor) {
    guard leader.withLock({ $0 == .presumed }) else { return }
    linearizableRead.run(on: executor, reusingFor: EtcdLimits.leaderInterval) {
      await self.readFromLeader(on: executor)
    }
  }

  /// Returns the reason why the port cannot serve a read, if any.
  func readError(isSerializable: Bool, on executor: LoopTaskExecutor) async -> EtcdError? {
    guard probe.frontEnd.isReady else {
      return EtcdError(.unavailable, "the node is starting or stopping")
    }
    if isSerializable {
      return await serializableRead.run(on: executor) {
        await self.probe.read(isSerializable: true, on: executor.loop)
      }.value
    }
    guard probe.frontEnd.hasMajority, leader.withLock({ $0 == .presumed }) else { return .noLeader }
    return await linearizableRead.run(on: executor) { await self.readFromLeader(on: executor) }
      .value
  }

  /// Returns a task, so that the caller can read while the other nodes respond.
  func alarms(on executor: LoopTaskExecutor) -> Task<[EtcdAlarm], Never> {
    alarmSurvey.run(on: executor) { await self.probe.alarms(on: executor.loop) }
  }

  private func readFromLeader(on executor: LoopTaskExecutor) async -> EtcdError? {
    let began = SystemClock.instant()
    let error = await probe.read(isSerializable: false, on: executor.loop)
    guard error?.code == .unavailable else { return error }
    let startsOutage = leader.withLock { leader in
      guard leader == .presumed else { return false }
      leader = .missing
      return true
    }
    if startsOutage {
      Task.detached(executorPreference: executor) {
        await self.awaitLeader(missingSince: began, on: executor.loop)
      }
    }
    return .noLeader
  }

  private func awaitLeader(missingSince began: Instant, on loop: EventLoop) async {
    defer { leader.withLock { $0 = .presumed } }
    while probe.frontEnd.isReady {
      try? await Task.sleep(for: .milliseconds(EtcdLimits.probeReuse.milliseconds))
      let error = await probe.read(isSerializable: false, on: loop)
      guard error?.code == .unavailable else { return }
      guard SystemClock.instant() >= began + EtcdLimits.leaderWait else { continue }
      // A busy leader also causes timeouts, and ending every watch would add to its load.
      if error == .timedOut, await probe.seesLeader() { continue }
      leader.withLock { $0 = .lost }
    }
  }
}

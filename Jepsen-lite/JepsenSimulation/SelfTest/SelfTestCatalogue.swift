internal import KVAPEngine
internal import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVLeaderless
internal import KVLog
internal import KVRaft
internal import KVSaga
internal import KVSimulator
internal import KVState
internal import KVWatch

/// Every planted fault, with the runs that should catch it. The first is the simulation that
/// `Planting` recommends.
enum SelfTestCatalogue {
  static let all: [SelfTestFault] = Planting.table.map { row in
    SelfTestFault(
      row.name, row.fault.text, [.simulation(profile: row.profile)] + (runs[row.name] ?? []))
  }

  /// The runs on real processes. The other faults need a coincidence that only the simulator
  /// produces often enough.
  static let runs: [String: [SelfTestBackend]] = [
    RaftFault.commitAtHighestMatch.name: [.run(workload: "register", nemesis: "isolate-leader")],
    CPEngineFault.acknowledgeBeforeCommit.name: [
      .run(workload: "register", nemesis: "isolate-leader")
    ],
    LogFault.skippedSync.name: [.run(workload: "register", nemesis: "power-loss-all")],
    RaftFault.readWithoutMajority.name: [.run(workload: "register", nemesis: "clock-rate-beyond")],
    CPEngineFault.readFromFollower.name: [
      .run(workload: "register", nemesis: "isolate-leader"),
      .run(workload: "transactions", nemesis: "isolate-leader"),
    ],
    StateFault.conditionIgnored.name: [.run(workload: "register", nemesis: "none")],
    StateFault.sessionsIgnored.name: [.run(workload: "counter", nemesis: "reset-connections")],
    StateFault.appliedTwice.name: [.run(workload: "counter", nemesis: "none")],
    StateFault.entrySkippedOnOneReplica.name: [.run(workload: "register", nemesis: "none")],
    StateFault.deleteLostOnRestart.name: [.run(workload: "register", nemesis: "kill-all")],
    APEngineFault.contextCoversUnseen.name: [
      .run(
        workload: "set", nemesis: "isolate-follower",
        extra: ["--mode", "ap", "--level", "one", "--conflict", "siblings"])
    ],
    APEngineFault.claimCoversUnseen.name: [
      .run(
        workload: "set", nemesis: "none",
        extra: ["--mode", "ap", "--level", "one", "--conflict", "siblings"])
    ],
    APEngineFault.readWithoutWriteBack.name: [
      .run(workload: "register", nemesis: "two-slow-disks", extra: ["--mode", "ap"])
    ],
    MergeableFault.olderTotalKept.name: [mergeable("counter", nemesis: "none")],
    MergeableFault.deletesAddUp.name: [mergeable("counter", nemesis: "none")],
    MergeableFault.addSkippedIfPresent.name: [mergeable("set", nemesis: "isolate-follower")],
    StateFault.transactionTorn.name: [.run(workload: "fencing", nemesis: "none")],
    SagaFault.leftStepRepeated.name: [.run(workload: "journals", nemesis: "none")],
    SagaFault.leftStepHidden.name: [.run(workload: "journals", nemesis: "none")],
    SagaFault.expiredClaimLost.name: [.run(workload: "checkout", nemesis: "none")],
    SagaFault.lateCompletionCounts.name: [.run(workload: "checkout", nemesis: "none")],
    SagaFault.timeoutSkipsUndo.name: [.run(workload: "checkout", nemesis: "none")],
    SagaFault.doubtSkipsUndo.name: [.run(workload: "checkout", nemesis: "none")],
    StateFault.sagaNotToldOfWrite.name: [.run(workload: "txn-sagas", nemesis: "none")],
    TwoPhaseFault.lockedKeyWritten.name: [
      .run(workload: "cross-list", nemesis: "none"),
      .run(workload: "cross-register", nemesis: "none"),
    ],
    TwoPhaseFault.latePartKept.name: [.run(workload: "cross-bank", nemesis: "reset-connections")],
    CutFault.partsIgnored.name: [.run(workload: "cross-bank", nemesis: "none")],
    StateFault.expiryByLogTime.name: [.run(workload: "expiry", nemesis: "clock-jump")],
    StateFault.oldDeadlineObeyed.name: [.run(workload: "expiry", nemesis: "none")],
    WatchFault.watchRepeatsChange.name: [.run(workload: "watch", nemesis: "none")],
  ]

  private static func mergeable(_ policy: String, nemesis: String) -> SelfTestBackend {
    .run(
      workload: policy, nemesis: nemesis,
      extra: ["--mode", "ap", "--level", "one", "--conflict", policy])
  }

  /// Faults that overlap for a whole run, which no nemesis injects. A run names them in place of a
  /// nemesis.
  static let overlappingFaults: [String: [String]] = [
    // The third replica has each write long before a majority does.
    "two-slow-disks": ["slow-disk n1 by 150 ms", "slow-disk n2 by 150 ms"]
  ]

  /// The text of the schedule that `name` stands for, or `nil` if it names a nemesis.
  static func schedule(named name: String, seconds: Int) -> String? {
    overlappingFaults[name]?.map { "at 1 s: \($0) for \(seconds - 2) s\n" }.joined()
  }
}

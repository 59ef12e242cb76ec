internal import KVBase
internal import KVLeaderless

/// Raises the alarms about the node's wall clock, and logs each condition when it starts.
struct ClockMonitor: Sendable {
  private static let interval = TimeAmount.seconds(1)
  /// How long the alarm lasts after a step of the wall clock.
  private static let stepAlarmDuration = TimeAmount.seconds(600)

  private var nextAt = Instant.zero
  private var isRefusing = false
  private var disagrees = false
  private var loggedStep: WallClockSteps.Step?

  static func alarms(of clocks: NodeClocks) -> [Alarm] {
    var alarms: [Alarm] = []
    if let problem = clocks.problem {
      alarms.append(Alarm(.clockSkew, "refusing to coordinate ap writes: \(problem)"))
    } else if let disagreement = clocks.offsets.disagreement(now: clocks.rawNow) {
      alarms.append(Alarm(.clockSkew, disagreement))
    }
    // If all clocks step together, the step is the only evidence.
    if let step = clocks.wallClockSteps.last, clocks.rawNow.instant - step.at < stepAlarmDuration {
      let age = (clocks.rawNow.instant - step.at).milliseconds / 1000
      alarms.append(Alarm(.clockStep, "\(describe(step)) \(age) s ago; check the clock"))
    }
    return alarms
  }

  mutating func observe(_ clocks: borrowing NodeClocks, into events: inout [NodeEvent]) {
    guard clocks.rawNow.instant >= nextAt else { return }
    nextAt = clocks.rawNow.instant + Self.interval
    if let step = clocks.wallClockSteps.last, step != loggedStep {
      loggedStep = step
      events.append(.note(.warning, "clock step: \(Self.describe(step)); check the clock"))
    }
    let disagreement = clocks.offsets.disagreement(now: clocks.rawNow)
    if let disagreement, !disagrees {
      events.append(.note(.warning, "clock skew: \(disagreement)"))
    }
    disagrees = disagreement != nil
    let problem = clocks.problem
    guard isRefusing != (problem != nil) else { return }
    isRefusing.toggle()
    events.append(
      problem.map { .note(.error, "clock skew: refusing to coordinate ap writes: \($0)") }
        ?? .note(.info, "clock skew resolved: coordinating ap writes again"))
  }

  private static func describe(_ step: WallClockSteps.Step) -> String {
    "this node's clock jumped \(step.milliseconds.magnitude) ms "
      + (step.milliseconds < 0 ? "backward" : "forward")
  }
}

internal import KVBase
internal import KVClient
internal import KVCommandLine
internal import KVJSONForms
internal import KVLoop
internal import KVText

/// Formats the events of a saga, each with the time elapsed since the saga started.
struct SagaTimeline {
  private var reported: Set<Saga.Event> = []
  /// Whether a restart has already been reported. Only the first restart is printed.
  private var hasReportedRestart = false
  private var reportedWait: Saga.Wait?

  /// Returns a line for each event that has not been reported yet. If the saga restarts several
  /// times, only the first restart gets a line.
  mutating func newLines(in saga: Saga) -> [String] {
    var lines: [String] = []
    for event in saga.events where reported.insert(event).inserted {
      if event.kind == .displaced || event.kind == .begunAnew {
        guard event.kind == .displaced, !hasReportedRestart else { continue }
        hasReportedRestart = true
      }
      let name = event.step.map { "\($0): " } ?? ""
      lines.append(
        "\(Self.time(event.milliseconds, in: saga)) \(name)\(Self.describe(event, saga))")
    }
    if let wait: Saga.Wait = saga.waiting,
      (wait.step, wait.queue) != (reportedWait?.step, reportedWait?.queue)
    {
      reportedWait = wait
      let time: UInt64 = max(wait.sinceMilliseconds, saga.events.last?.milliseconds ?? 0)
      lines.append("\(Self.time(time, in: saga)) \(Self.describe(wait))")
    }
    return lines
  }

  static func describe(_ wait: Saga.Wait) -> String {
    let subject: String =
      switch wait.kind {
      case .task where wait.claimedUntilMilliseconds != nil:
        "the claimed task in '\(wait.queue ?? "")'"
      case .task: "a worker of the queue '\(wait.queue ?? "")'"
      case .signal: "its signal"
      case .pause: "other sagas to release its key"
      }
    var text =
      "step '\(wait.step)' has waited for \(subject) since \(UTCTime.text(wait.sinceMilliseconds))"
    if wait.isCancelled {
      text += ", has timed out or was aborted, and is compensated when its claim ends"
    } else if let deadline: UInt64 = wait.deadlineMilliseconds, wait.kind != .pause {
      text += ", with a timeout at \(UTCTime.text(deadline))"
    }
    if wait.kind == .task { text += "; \(Measure.counted(wait.claims, "claim"))" }
    if let end: UInt64 = wait.claimedUntilMilliseconds {
      text += ", the last until \(UTCTime.text(end))"
    }
    return text + (wait.lastError.map { "; last error: \($0)" } ?? "")
  }

  static func table(_ saga: Saga) -> String {
    var table = Table([.right("TIME"), .elastic("STEP"), .elastic("EVENT")])
    table.add([time(saga.startedMilliseconds, in: saga), "", "started"])
    for event in saga.events {
      table.add([time(event.milliseconds, in: saga), event.step ?? "", describe(event, saga)])
    }
    if let ended = saga.endedMilliseconds {
      table.add([time(ended, in: saga), "", saga.state.rawValue])
    }
    return table.text()
  }

  static func json(_ saga: Saga) -> [JSON] {
    func line(
      _ milliseconds: UInt64, _ step: String?, _ event: String, marks: [JSON.Member] = []
    ) -> JSON {
      var members: [JSON.Member] = [.init("at_ms", .unsigned(milliseconds))]
      if let step { members.append(.init("step", .text(step))) }
      members.append(.init("event", .text(event)))
      return .object(members + marks)
    }
    return [line(saga.startedMilliseconds, nil, "started")]
      + saga.events.map {
        line(
          $0.milliseconds, $0.step, $0.kind.rawValue,
          marks: Saga.marks(isLeftInPlace: $0.isLeftInPlace, isOutOfBounds: $0.isOutOfBounds))
      }
      + (saga.endedMilliseconds.map { [line($0, nil, saga.state.rawValue)] } ?? [])
  }

  private static func time(_ milliseconds: UInt64, in saga: Saga) -> String {
    let passed = milliseconds - min(saga.startedMilliseconds, milliseconds)
    guard passed >= 10_000 else { return "+\(passed) ms" }
    return passed < 600_000 ? "+\(passed / 1000) s" : "+\(passed / 60_000) min"
  }

  private static func describe(_ event: Saga.Event, _ saga: Saga) -> String {
    switch event.kind {
    case .done: "done"
    case .refused: "refused"
    case .displaced: "conflict with another saga; restarting"
    case .timedOut: "timed out"
    case .aborted: "aborted by 'kvctl saga abort'"
    case .undone where event.isLeftInPlace: "left in place: the record was written since"
    case .undone where event.isOutOfBounds: "compensated; the counter is out of bounds"
    case .undone: "compensated"
    case .stuck: "refused; needs an operator"
    case .retried: "not completed; retrying"
    case .ordered: "retried by 'kvctl saga retry'"
    case .skipped: "skipped by 'kvctl saga skip'"
    case .resolved: "ended by 'kvctl saga resolve'"
    case .begunAnew: "restarted (attempt \(saga.runs))"
    }
  }
}

internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVState
internal import KVWire

/// Computes usage reports in the background, and only on request.
///
/// At most one `SizeSurvey` runs, in short steps, and all waiting callers share it. Its result is
/// reused for `reuseFactor` times its duration, so that requests cannot keep a thread busy.
final class UsageIO<IO: NodeIO> {
  /// The maximum number of unanswered requests of each kind. Further ones are overloaded.
  private static var requestLimit: Int { 64 }
  private static var reuseFactor: UInt64 { 10 }

  private let runner: CoreRunner<IO>
  private let machines: StateMachines<IO.Store>
  private var loadReports = 0
  /// The callers of the running survey.
  private var waiting: [UsageRequest] = []
  private var latest: (survey: SizeSurvey, expiry: Instant)?

  init(_ runner: CoreRunner<IO>, _ machines: StateMachines<IO.Store>) {
    (self.runner, self.machines) = (runner, machines)
  }

  func execute(_ request: UsageRequest, now: Instant) {
    switch request.subject {
    case .load(let sampler, let time, let certificateExpiry):
      guard loadReports < Self.requestLimit else { return refuse(request.caller) }
      loadReports += 1
      let (caller, rights) = (request.caller, request.rights)
      runner.inBackground(.pageRead) {
        sampler.report(now: time, rights)
      } then: { [self] (report: UsageReport) in
        var report = report
        if rights.mayMonitor { report.certificateExpiry = certificateExpiry }
        loadReports -= 1
        reply(caller, .usage(report))
      }
    case .sizes(let all, let partitions):
      guard all.contains(where: { request.rights.maySeeTotals(of: $0.id) }) else {
        return reply(request.caller, .usage(UsageReport()))
      }
      if let (survey, expiry) = latest, now < expiry, survey.covers(all, partitions) {
        return answer(request, from: survey)
      }
      guard waiting.count < Self.requestLimit else { return refuse(request.caller) }
      waiting.append(request)
      if waiting.count == 1 { advance(SizeSurvey(all, partitions), began: now) }
    }
  }

  private func advance(_ survey: SizeSurvey, began: Instant) {
    runner.inBackground(.pageRead) { [machines] () throws(StorageError) in
      try survey.advanced(machines)
    } then: { [self] (survey: SizeSurvey) in
      guard survey.isFinished else { return advance(survey, began: began) }
      let now = runner.io.now.instant
      latest = (survey, now + (now - began) * Self.reuseFactor)
      for request in waiting { answer(request, from: survey) }
      waiting = []
    }
  }

  private func answer(_ request: UsageRequest, from survey: SizeSurvey) {
    var report = UsageReport()
    report.partitions = survey.partitions
    for (keyspace, size) in survey.sizes where request.rights.maySeeTotals(of: keyspace) {
      report.sizes.append(UsageReport.Size(keyspace, keys: size.keys, bytes: size.bytes))
    }
    reply(request.caller, .usage(report))
  }

  private func refuse(_ caller: Caller) {
    let failure = Failure(
      .resourceExhausted, .overloaded, notStarted: true,
      "too many usage requests are in progress (\(Self.requestLimit)); retry later",
      retryAfter: .milliseconds(100))
    reply(caller, .failed(failure))
  }

  private func reply(_ caller: Caller, _ reply: Reply) {
    runner.outputs.reply(caller, reply)
    runner.needsTurn = true
  }
}

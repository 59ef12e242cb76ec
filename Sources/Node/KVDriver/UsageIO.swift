internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVState
internal import KVWire

/// Computes usage reports in the background, and only on request.
///
/// At most one load report and one `SizeSurvey` run at a time, because they share a queue with the
/// clients' scans. A survey runs in short steps. Its result is reused for `reuseFactor` times its
/// duration, up to `reuseLimit`, so that requests cannot keep a thread busy.
final class UsageIO<IO: NodeIO> {
  /// The maximum number of unanswered requests of each kind. Further ones are overloaded.
  private static var requestLimit: Int { 64 }
  private static var reuseFactor: UInt64 { 10 }
  private static var reuseLimit: TimeAmount { .seconds(30) }

  private let runner: CoreRunner<IO>
  private let machines: StateMachines<IO.Store>
  /// The first one is running.
  private var loadRequests: [UsageRequest] = []
  /// The requests for which the running survey was started.
  private var surveyed: [UsageRequest] = []
  /// The requests that arrived during the survey. They may have other keyspaces or partitions.
  private var waiting: [UsageRequest] = []
  private var latest: (survey: SizeSurvey, expiry: Instant)?

  init(_ runner: CoreRunner<IO>, _ machines: StateMachines<IO.Store>) {
    self.runner = runner
    self.machines = machines
  }

  func execute(_ request: UsageRequest, now: Instant) {
    switch request.subject {
    case .load:
      guard request.rights.maySeeAnything else {
        return reply(request.caller, .admin(.usage(UsageReport())))
      }
      guard loadRequests.count < Self.requestLimit else { return refuse(request.caller) }
      loadRequests.append(request)
      if loadRequests.count == 1 { reportLoad() }
    case .sizes(let all, let partitions):
      guard all.contains(where: { request.rights.maySeeTotals(of: $0.id) }) else {
        return reply(request.caller, .admin(.usage(UsageReport())))
      }
      if let (survey, expiry) = latest, now < expiry, survey.covers(all, partitions) {
        return answer(request, from: survey)
      }
      guard surveyed.count + waiting.count < Self.requestLimit else {
        return refuse(request.caller)
      }
      waiting.append(request)
      if surveyed.isEmpty { startSurvey(now: now) }
    }
  }

  private func reportLoad() {
    guard let request = loadRequests.first,
      case .load(let sampler, let others, let time, let certificateExpiry) = request.subject
    else { return }
    let caller = request.caller
    let rights = request.rights
    runner.inBackground(.pageRead) {
      sampler.report(with: others, now: time, rights)
    } then: { [self] (report: UsageReport) in
      var report = report
      if rights.mayMonitor { report.certificateExpiry = certificateExpiry }
      reply(caller, .admin(.usage(report)))
      loadRequests.removeFirst()
      reportLoad()
    }
  }

  /// The last request has the newest map. Its survey serves all waiting requests, so that none of
  /// them waits for more than two surveys.
  private func startSurvey(now: Instant) {
    guard let newest = waiting.last, case .sizes(let all, let partitions) = newest.subject
    else { return }
    surveyed = waiting
    waiting = []
    advance(SizeSurvey(all, partitions), began: now)
  }

  private func advance(_ survey: SizeSurvey, began: Instant) {
    runner.inBackground(.pageRead) { [machines] () throws(StorageError) in
      try survey.advanced(machines)
    } then: { [self] (survey: SizeSurvey) in
      guard survey.isFinished else { return advance(survey, began: began) }
      let now = runner.io.now.instant
      latest = (survey, now + min((now - began) * Self.reuseFactor, Self.reuseLimit))
      for request in surveyed { answer(request, from: survey) }
      let later = waiting
      surveyed = []
      waiting = []
      for request in later {
        if case .sizes(let all, let partitions) = request.subject, survey.covers(all, partitions) {
          answer(request, from: survey)
        } else {
          waiting.append(request)
        }
      }
      startSurvey(now: now)
    }
  }

  private func answer(_ request: UsageRequest, from survey: SizeSurvey) {
    var report = UsageReport()
    report.partitions = survey.partitions
    for (keyspace, size) in survey.sizes where request.rights.maySeeTotals(of: keyspace) {
      report.sizes.append(UsageReport.Size(keyspace, keys: size.keys, bytes: size.bytes))
    }
    reply(request.caller, .admin(.usage(report)))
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

internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVClusterReports
internal import KVCommand
internal import KVJSONForms
internal import KVWire

/// Counts the retained sagas and keeps the few that matter most to an operator.
///
/// Sagas are ordered by ID, and each partition retains thousands, so only a full scan finds the
/// stuck ones. To bound the load, each collection reads one page of that scan.
struct SagaSurvey: Sendable {
  private struct Pass: Sendable {
    let began: ContinuousClock.Instant
    var counts: [Saga.State: Int] = [:]
    var listed: [Saga] = []
  }

  static let maximumListed = 20
  /// Stale reads keep the scan working without a majority.
  private static let options = CallOptions(
    keyspace: KeyspaceDescriptor.sagas.name, timeout: .seconds(10), consistency: .stale)
  /// The pause after a scan or a failure. A scan sends at least one request to each partition, so
  /// the pause is longer in a cluster with many partitions.
  private static let shortestPause = Duration.seconds(5)
  private static let pausePerPartition = Duration.milliseconds(25)
  /// A scan that has not advanced for this long starts again.
  private static let idleTime = Duration.seconds(300)
  private static let states: [Saga.State] = [
    .stuck, .running, .compensating, .ending, .completed, .compensated, .resolved,
  ]

  private var query = ScanQuery(limit: Limits.pageRecords)
  private var current: Pass?
  private var finished: Pass?
  private var nextPage: ContinuousClock.Instant?
  private var problem: String?

  private var shown: Pass? { finished ?? current }
  var stuck: Int { shown?.counts[.stuck] ?? 0 }

  /// The counts alone. Applications choose the IDs and names of sagas, which may contain keys.
  var withoutList: SagaSurvey {
    var survey = self
    survey.current?.listed = []
    survey.finished?.listed = []
    return survey
  }

  /// Reads the next page if it is due.
  func advanced(_ client: Client, partitions: Int) async -> SagaSurvey {
    var next = self
    let now = ContinuousClock.now
    if let nextPage {
      guard now >= nextPage else { return self }
      if now - nextPage > Self.idleTime { next = SagaSurvey() }
    }
    let outcome = await client.perform(.scan(next.query), Self.options)
    let pause = max(Self.shortestPause, Self.pausePerPartition * partitions)
    do throws(KVError) {
      guard case .page(let page) = outcome else { throw KVError(outcome) }
      let sagas = try page.records.map { scanned throws(KVError) in try Client.saga(scanned.record)
      }
      next.add(sagas, isLastPage: page.next == nil, now: now)
      next.query.advance(past: outcome)
      next.nextPage = page.next == nil ? now + pause : now
    } catch {
      next.problem = error.message
      next.nextPage = now + pause
    }
    return next
  }

  mutating func add(_ sagas: [Saga], isLastPage: Bool, now: ContinuousClock.Instant) {
    func rank(_ saga: Saga) -> (Int, UInt64) {
      (saga.state == .stuck ? 2 : saga.state.isEnd ? 0 : 1, saga.startedMilliseconds)
    }
    var pass = current ?? Pass(began: now)
    for saga in sagas { pass.counts[saga.state, default: 0] += 1 }
    pass.listed = Array(
      (pass.listed + sagas).sorted { rank($0) > rank($1) }.prefix(Self.maximumListed))
    (current, finished) = isLastPage ? (nil, pass) : (pass, finished)
    problem = nil
  }

  func json(now: ContinuousClock.Instant) -> JSON {
    let listed = (shown?.listed ?? []).map { saga in
      var saga = saga
      // A reason can quote a record's value, and a result is the application's data.
      saga.reason = nil
      saga.waiting?.lastError = nil
      for at in saga.steps.indices { saga.steps[at].reported = nil }
      return saga.json()
    }
    let counts = Self.states.map {
      JSON.Member($0.rawValue, .integer(Int64(shown?.counts[$0] ?? 0)))
    }
    return .object([
      "complete": .bool(finished != nil),
      "age_ms": shown.map { .integer(Int64((now - $0.began) / .milliseconds(1))) } ?? .null,
      "problem": problem.map(JSON.text) ?? .null, "counts": .object(counts),
      "listed": .array(listed),
    ])
  }
}

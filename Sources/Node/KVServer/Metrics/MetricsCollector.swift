internal import KVBase
internal import KVCommand
internal import KVDriver
internal import KVLoop
internal import KVMetrics
internal import KVNodeContract
internal import KVRocks
internal import KVTracing

/// Assembles the page of metrics that deploy/monitoring/README.md describes.
///
/// The event loop only copies its values. RocksDB's properties are read on a background thread,
/// because they take a lock that RocksDB may hold during a sync. If either thread does not respond
/// in time, the page lacks its metrics.
struct MetricsCollector: Sendable {
  private let loop: SharedReading<NodeMetrics>
  private let rocks: SharedReading<RocksMetrics>
  private let process: ProcessMetrics
  private let spans: SpanExporter?
  private let certificates: CertificateMonitor
  private let auditLog: AuditLog
  private let budget: RequestBudget

  init(_ worker: Worker, _ configuration: NodeConfiguration, store: RocksStore) {
    process = ProcessMetrics(configuration)
    spans = worker.spans
    certificates = worker.certificates
    auditLog = worker.auditLog
    budget = worker.configuration.budget
    loop = SharedReading(timeout: ServerLimits.metricsTimeout) { finish in
      worker.loop.post { finish(worker.assumeIsolated { NodeMetrics($0, configuration) }) }
    }
    rocks = SharedReading(timeout: ServerLimits.metricsTimeout) { finish in
      worker.metricsThread.run { finish(RocksMetrics(store)) }
      return true
    }
  }

  @concurrent func activity() async -> JSON? {
    await loop.read()?.requests.recentSeconds(now: SystemClock.instant())
  }

  @concurrent func page() async -> String {
    async let pendingRocks = rocks.read()
    let node = await loop.read()
    var writer = MetricsWriter()
    process.write(to: &writer)
    spans?.writeMetrics(to: &writer)
    certificates.writeMetrics(to: &writer)
    auditLog.writeMetrics(to: &writer)
    writer.single(
      "request_memory_bytes", .gauge, "Memory of the requests and replies in progress.",
      budget.usedBytes)
    writer.single(
      "connections_evicted_total", .counter, "Connections closed because buffers were exhausted.",
      budget.closedConnections)
    writer.flag(
      "event_loop_responsive", "Whether the event loop answered this scrape in time.", node != nil)
    node?.write(to: &writer)
    await pendingRocks?.write(to: &writer)
    return writer.text
  }
}

extension MetricsWriter {
  mutating func flag(_ name: String, _ help: String, _ isSet: Bool) {
    single(name, .gauge, help, isSet ? 1 : 0)
  }

  /// Writes a gauge with one sample for each value of a label.
  mutating func gauges(
    _ name: String, _ help: String, by label: String, _ samples: [(String, some Numeric)]
  ) {
    begin(name, .gauge, help)
    for (text, value) in samples { sample(value, [(label, text)]) }
  }
}

package import KVBase
internal import KVCommand
internal import KVDriver
internal import KVLoop
internal import KVNodeContract
package import KVTracing
internal import KVWire

/// The settings of the slow-request log and of traces.
package struct TracingSettings: Sendable {
  /// The duration from which a request is logged, or `nil` to log none.
  package var slowThreshold: TimeAmount?
  package var collector: CollectorURL?
  /// The share of the requests without a `traceparent` that are traced.
  package var sampleRatio = 0.0

  package init() {}
}

/// Writes the slow-request log and builds the spans of sampled requests. Neither contains a key, a
/// value or an error message, which may quote them. It is used only on the event loop thread.
final class RequestReporter {
  let exporter: SpanExporter?
  private let settings: TracingSettings
  private let io: ServerIO
  private var limit = RateLimit(every: .seconds(1))
  private var random = SeededRandom(seed: .random(in: 0...UInt64.max))

  init(_ configuration: ServerConfiguration, io: ServerIO) {
    settings = configuration.tracing
    self.io = io
    let node = configuration.node
    let resource: Span.Attributes = [
      ("service.name", .text("kvnode")), ("service.instance.id", .text("\(node.node.rawValue)")),
      ("service.version", .text(node.software)),
    ]
    exporter = settings.collector.map { [lines = io.logger.lines] in
      SpanExporter($0, resource: resource) { lines.append($0) }
    }
  }

  var reporting: RequestReporting {
    RequestReporting(
      slowThreshold: settings.slowThreshold,
      sampleRatio: exporter == nil ? nil : settings.sampleRatio, seed: random.next(),
      report: report)
  }

  private func report(_ finished: FinishedRequest, isSlow: Bool, isSampled: Bool, clock: StageClock)
  {
    let arrival = finished.request.arrival
    var trace = arrival.traceparent.map { (high: $0.traceHigh, low: $0.traceLow) }
    if isSampled {
      let id = trace ?? (random.next(), max(1, random.next()))
      exporter?.add(span(of: finished, in: id, clock))
      trace = id
    }
    guard isSlow, let suppressed = limit.take(finished.end) else { return }
    var fields = Self.fields(of: finished, keyspace: keyspace(of: arrival), clock)
    if let client = io.transports[arrival.caller.connection]?.remote {
      fields.append("client=\(client)")
    }
    if let trace { fields.append("trace_id=\(TraceParent.text(high: trace.high, low: trace.low))") }
    fields.append("suppressed=\(suppressed)")
    io.worker?.report("warning: slow request: " + fields.joined(separator: " "))
  }

  private func keyspace(of arrival: RequestArrival) -> String? {
    guard let id = arrival.keyspace else { return nil }
    return io.worker?.assumeIsolated { $0.map.keyspace(id)?.name }
  }

  private static func fields(
    of finished: FinishedRequest, keyspace: String?, _ clock: StageClock
  ) -> [String] {
    func time(_ name: String, _ amount: TimeAmount) -> String {
      "\(name)_ms=\(amount.milliseconds).\(amount.microseconds / 100 % 10)"
    }
    let arrival = finished.request.arrival
    let result = finished.result
    var fields = ["operation=\(arrival.operationName)", "level=\(arrival.levelName)"]
    if let keyspace { fields.append("keyspace=\(keyspace)") }
    if let partition = arrival.group?.partition { fields.append("partition=\(partition.rawValue)") }
    fields.append("result=\(result.kind.name)")
    if result.kind == .error { fields.append("code=\(result.codeName)") }
    fields.append(time("total", finished.duration))
    fields += clock.stages(of: finished).map { time($0.name, $0.end - $0.start) }
    if let sync = clock.longestSync(during: finished) { fields.append(time("longest_sync", sync)) }
    return fields
  }

  private func span(
    of finished: FinishedRequest, in trace: (high: UInt64, low: UInt64), _ clock: StageClock
  ) -> Span {
    let arrival = finished.request.arrival
    let result = finished.result
    var span = Span(
      name: arrival.operationName, time: arrival.time...max(arrival.time, finished.end),
      trace: trace, parent: arrival.traceparent?.span)
    span.attributes = [
      ("db.system.name", .text("kvstore")), ("db.operation.name", .text(span.name)),
      ("kv.level", .text(arrival.levelName)), ("kv.result", .text(result.kind.name)),
    ]
    if let name = keyspace(of: arrival) { span.attributes.append(("db.namespace", .text(name))) }
    if let partition = arrival.group?.partition {
      span.attributes.append(("kv.partition", .integer(Int64(partition.rawValue))))
    }
    span.isError = result.kind == .error
    if span.isError { span.attributes.append(("error.type", .text(result.codeName))) }
    span.children = clock.stages(of: finished).map { ($0.name, $0.start...$0.end) }
    return span
  }
}

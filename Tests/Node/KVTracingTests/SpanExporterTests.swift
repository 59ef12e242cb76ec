import Foundation
import KVBase
import KVLoop
import KVMetrics
import TestSupport
import Testing

@testable import KVTracing

/// An HTTP server on loopback that records requests, and answers each with `status`.
private final class Collector: Sendable {
  /// With `nil`, the collector does not respond.
  let status = Locked<Int?>(200)
  let requests = Locked<[String]>([])
  private let listener: LoopbackSocket

  var port: UInt16 { listener.port }

  init() throws {
    listener = try LoopbackSocket(backlog: 8)
    _ = NamedThread(name: "collector") { [self] in
      while case let connection = accept(listener.descriptor, nil, nil), connection >= 0 {
        serve(connection)
        close(connection)
      }
      listener.close()
    }
  }

  func stop() { shutdown(listener.descriptor, Int32(SHUT_RDWR)) }

  private func serve(_ connection: Int32) {
    var received = [UInt8]()
    var buffer = [UInt8](repeating: 0, count: 65_536)
    while case let count = unsafe read(connection, &buffer, 65_536), count > 0 {
      received += buffer[..<count]
      let text = String(decoding: received, as: UTF8.self)
      guard let end = text.range(of: "\r\n\r\n"), let field = text.range(of: "Content-Length: "),
        let length = Int(text[field.upperBound...].prefix(while: \.isNumber)),
        received.count == text[..<end.upperBound].utf8.count + length
      else { continue }
      received = []
      let status = status.withLock { $0 }
      requests.withLock { $0.append(text) }
      guard let status else { continue }
      let response = "HTTP/1.1 \(status) X\r\nLocation: /other\r\nContent-Length: 0\r\n\r\n"
      _ = unsafe send(connection, response, response.utf8.count, Int32(MSG_NOSIGNAL))
    }
  }
}

/// `Tests/System/test_traces.py` checks the encoding with the protocol's own schema.
@Suite(.ownProcess) struct SpanExporterTests {
  private let lines = Locked<[String]>([])

  private func exporter(
    to collector: Collector, _ adjust: (inout SpanExporter.Limits) -> Void
  ) throws -> SpanExporter {
    var limits = SpanExporter.Limits()
    limits.interval = .seconds(600)
    adjust(&limits)
    let url = try #require(CollectorURL(base: "http://127.0.0.1:\(collector.port)"))
    return SpanExporter(url, resource: [], limits: limits) { [lines] line in
      lines.withLock { $0.append(line) }
    }
  }

  /// A span with one child.
  private func span(_ name: String = "get") -> Span {
    var span = Span(name: name, time: Instant.zero...Instant.zero, trace: (1, 2), parent: nil)
    span.children = [("queued", span.time)]
    return span
  }

  private func counts(_ exporter: SpanExporter, exported: Int, dropped: Int) -> Bool {
    var writer = MetricsWriter()
    exporter.writeMetrics(to: &writer)
    return writer.text.contains("\nkv_spans_exported_total \(exported)\n")
      && writer.text.contains("\nkv_spans_dropped_total \(dropped)\n")
  }

  private func eventually(_ isTrue: () -> Bool) -> Bool {
    Polling(times: 20_000, every: .milliseconds(1)).block(until: isTrue)
  }

  @Test func aFullBatchIsSentAtOnceAndTheRestAtShutdown() throws {
    let collector = try Collector()
    defer { collector.stop() }
    let exporter = try exporter(to: collector) {
      $0.batch = 2
      $0.shutdownTimeout = .seconds(20)
    }
    for name in ["first", "second", "third"] { exporter.add(span(name)) }
    #expect(eventually { counts(exporter, exported: 4, dropped: 0) })
    exporter.stop()
    #expect(counts(exporter, exported: 6, dropped: 0))
    let requests = collector.requests.withLock { $0 }
    try #require(requests.count == 2)
    #expect(requests[0].hasPrefix("POST /v1/traces ") && requests[0].contains("x-protobuf"))
    #expect(requests[0].contains("second") && requests[1].contains("third"))
  }

  @Test(arguments: [307, 503, nil])
  func aFailingCollectorCausesOneWarning(status: Int?) throws {
    let collector = try Collector()
    defer { collector.stop() }
    collector.status.withLock { $0 = status }
    let exporter = try exporter(to: collector) {
      $0.batch = 1
      $0.interval = .milliseconds(5)
      if status == nil { $0.postTimeout = .seconds(1) }
    }
    defer { exporter.stop() }
    for _ in 0..<2 { exporter.add(span()) }
    #expect(eventually { counts(exporter, exported: 0, dropped: 4) })
    collector.status.withLock { $0 = 200 }
    exporter.add(span())
    #expect(eventually { counts(exporter, exported: 2, dropped: 4) })
    #expect(lines.withLock { $0.map { $0.hasPrefix("warning: ") } } == [true, false])
    #expect(collector.requests.withLock { $0.allSatisfy { $0.hasPrefix("POST /v1/traces ") } })
  }

  @Test func aSilentCollectorNeitherGrowsTheQueueNorBlocksShutdown() throws {
    let collector = try Collector()
    defer { collector.stop() }
    collector.status.withLock { $0 = nil }
    let exporter = try exporter(to: collector) {
      $0.queue = 3
      $0.batch = 1
      $0.postTimeout = .seconds(60)
      $0.shutdownTimeout = .zero
    }
    exporter.add(span())
    #expect(eventually { collector.requests.withLock { $0.count == 1 } })
    for _ in 0..<10 { exporter.add(span()) }
    exporter.stop()
    #expect(counts(exporter, exported: 0, dropped: 14))
  }

  @Test func onlyHTTPAndHTTPSURLsAreAccepted() {
    for base in ["https://c/otlp", "https://c/otlp/", "https://c/otlp/v1/traces"] {
      #expect(CollectorURL(base: base)?.text == "https://c/otlp/v1/traces")
    }
    for base in [
      "c:4318", "file:///a", "ftp://c", "http://", "http:///a", "http://c:99999", "http://c?a",
      "http://c/a b",
    ] {
      #expect(CollectorURL(base: base) == nil, "\(base)")
    }
  }
}

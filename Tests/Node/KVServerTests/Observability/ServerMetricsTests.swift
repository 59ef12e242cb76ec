import Foundation
import KVBase
import KVCommand
import KVNodeContract
import KVTracing
import TestSupport
import Testing

@testable import KVServer

@Suite(.ownProcess) struct ServerMetricsTests {
  /// Returns the page of a single node once it leads all its groups and `isDone` holds.
  private func page(
    partitions: Int = 4, reserve: Int = 1 << 20, until isDone: (String) -> Bool = { _ in true }
  ) async throws -> String {
    let temporary = try TemporaryDirectory()
    var configuration = DataDirectoryTests.configuration(
      temporary.path + "/n1", partitions: partitions)
    configuration.node.diskReserveBytes = reserve
    // A collector adds the metrics of the span exporter. No request is sampled.
    let collector = try LoopbackSocket(backlog: 1)
    configuration.tracing.collector = CollectorURL(base: "http://127.0.0.1:\(collector.port)")
    let (stopped, signal) = AsyncStream<Void>.makeStream()
    let server = try Server(configuration, log: { _ in }, onStop: { _ in signal.finish() })
    var page = ""
    for _ in 0..<3000
    where !page.contains("kv_raft_groups_led \(partitions + 1)\n") || !isDone(page) {
      try await Task.sleep(for: .milliseconds(10))
      page = await server.metrics()
    }
    server.beginShutdown()
    for await _ in stopped {}
    #expect(await server.metrics().contains("kv_event_loop_responsive 0\n"))
    withExtendedLifetime((temporary, collector)) {}
    return page
  }

  @Test func aNodeReportsItsState() async throws {
    let lines = try await page().split(separator: "\n")
    for expected: Substring in [
      "kv_node_id 1", "kv_event_loop_responsive 1", "kv_raft_groups_led 5",
      "kv_raft_groups_without_leader 0",
      "kv_raft_leader_changes_total 0", #"kv_disk_reserve_bytes{volume="data"} 1048576"#,
      #"kv_alarm{kind="disk_full"} 0"#, "kv_rocksdb_block_cache_capacity_bytes 33554432",
    ] {
      #expect(lines.contains(expected))
    }
    for name in [
      "log_fsync_duration_seconds_count", "process_resident_memory_bytes", "rocksdb_memtable_bytes",
      "raft_elections_total",
    ] {
      #expect(lines.contains { $0.hasPrefix("kv_\(name) ") && !$0.hasSuffix(" 0") }, "\(name)")
    }
    #expect(lines.count { $0.hasPrefix("kv_rocksdb_files{") } == 7)
  }

  @Test func aRaisedAlarmIsOne() async throws {
    let raised = #"kv_alarm{kind="disk_full"} 1"#
    #expect(try await page(reserve: 1 << 60) { $0.contains(raised) }.contains(raised))
  }

  @Test func thePageDoesNotGrowWithThePartitions() async throws {
    let few = try await page(partitions: 1)
    let many = try await page(partitions: 8)
    #expect(few.split(separator: "\n").count == many.split(separator: "\n").count)
  }

  @Test func theRulesTheDashboardAndTheManualMatchThePage() async throws {
    let page = try await page()
    // kvnode adds these metrics, and test_etcd_transport.py reads them.
    let etcd: [Substring] = ["kv_etcd_calls_total", "kv_etcd_open_streams"]
    let exported = Set(page.matches(of: /# TYPE (\w+)/).map(\.1)).union(etcd)
    func metrics(in text: String) -> Set<Substring> {
      Set(
        text.matches(of: /kv_[a-z0-9_]+/).map { $0.0.replacing(/_(bucket|sum|count)$/, with: "") })
    }
    let rules = try Repository.text(of: "deploy/monitoring/alerts.yml")
    let ruleTests = try Repository.text(of: "deploy/monitoring/alerts-test.yml")
    let dashboard = try Repository.text(of: "deploy/monitoring/grafana-dashboard.json")
    let manual =
      try Repository.text(of: "docs/operating/monitoring.md")
      + Repository.text(of: "deploy/monitoring/README.md")
    _ = try JSON(parsing: dashboard.utf8)
    let tracing = try Repository.text(of: "docs/operating/tracing.md")
    #expect(
      metrics(in: rules + ruleTests + dashboard + manual + tracing).subtracting(exported) == [])
    let listed = manual.matches(of: /\n\| `(kv_[a-z0-9_]+)/).map(\.1)
    #expect(listed.sorted() == exported.sorted())

    for alert in rules.split(separator: "- alert: ").dropFirst() {
      let name = alert.prefix { !$0.isNewline }
      #expect(alert.contains("summary: "), "\(name)")
      #expect(alert.contains("runbook: docs/operating/monitoring.md#\(name.lowercased())\n"))
      #expect(manual.contains("\n### \(name)\n") && ruleTests.contains("\"\(name)\""), "\(name)")
    }
    let source =
      try Repository.text(of: "Sources/Base/KVBase/Diagnostics/Alarm.swift")
      + Repository.text(of: "Sources/Node/KVServer/Security/SecurityWarnings.swift")
      + Repository.text(of: "Sources/Node/KVServer/Logging/UnknownPeers.swift")
    let kinds = source.matches(of: /Kind\("(\w+)"\)/).map(\.1)
    #expect(kinds.sorted() == page.matches(of: /kv_alarm\{kind="(\w+)"/).map(\.1))
    for kind in kinds { #expect(rules.contains(kind), "no alert covers \(kind)") }
  }

  @Test func aLeaderThatReturnsIsNotAChange() {
    var counts = EventCounts()
    let steps: [(RaftRole, UInt32?)] = [
      (.follower, 2), (.preCandidate, nil), (.follower, 2), (.candidate, nil), (.leader, 1),
    ]
    for (role, leader) in steps {
      let replica = leader.map { ReplicaID(node: NodeID($0)) }
      counts.count(.role(group: .meta, role: role, term: Term(1), leader: replica))
    }
    #expect(counts.elections == 1 && counts.leaderChanges == 1)
  }

  @Test func aBlockedThreadGetsOneJobAndKeepsNoCallerWaiting() async {
    let jobs = Locked<[@Sendable (Int) -> Void]>([])
    let isBlocked = Locked(true)
    let reading = SharedReading<Int>(timeout: .milliseconds(20)) { finish in
      if isBlocked.withLock({ $0 }) { jobs.withLock { $0.append(finish) } } else { finish(2) }
      return true
    }
    await withTaskGroup(of: Int?.self) { group in
      for _ in 0..<50 { group.addTask { await reading.read() } }
      for await value in group { #expect(value == nil) }
    }
    #expect(await reading.read() == nil)
    let started = jobs.withLock { $0 }
    #expect(started.count == 1)
    // The late value is discarded, and the next caller starts a new reading.
    isBlocked.withLock { $0 = false }
    for finish in started { finish(1) }
    #expect(await reading.read() == 2)
  }
}

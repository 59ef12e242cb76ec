import GoldenBytes
import KVBase
import KVClientCore
import KVCommand
import KVCoordination
import KVWire
import Testing

/// The client's `HistoryWatcher` follows a history keyspace on three nodes. The test asserts the
/// events in addition to comparing its transcript, so that recording the transcript again cannot
/// hide a bug.
@Suite struct HistoryTranscriptTests {
  @Test func historyWatch() throws {
    var test = try WatchScenario()
    test.step("A watch reads the current revision, and then parks a poll at the leader.")
    try test.watch(from: .revision(0), expecting: [])

    test.step("A transaction changes two keys. Both events have one revision, in one reply.")
    let both = RevisionOperation.transaction(
      [], then: [put("a", "1"), put("b", "1")], otherwise: [])
    try test.write("put a = 1 and b = 1", .operation(both))
    let items = try test.expect(["put a = 1 @2", "put b = 1 @2"])

    test.step("The watch stops, and misses two revisions.")
    test.stopWatch()
    try test.write("put a = 2", .operation(put("a", "2")))
    try test.write("delete b", .operation(.delete(.key("b"), returnsPrevious: false)))

    test.step("A watch from revision 3 catches up from the state store, and then polls again.")
    try test.watch(from: .revision(3), expecting: ["put a = 2 @3", "delete b @4"])
    try test.write("put c = 1", .operation(put("c", "1")))
    try test.expect(["put c = 1 @5"])

    test.step("A watch resumes after the first event of revision 2, and does not repeat it.")
    try test.watch(
      from: .resume(try #require(items.first).cursor),
      expecting: ["put b = 1 @2", "put a = 2 @3", "delete b @4", "put c = 1 @5"])

    test.step("A compaction raises the floor. A watch from below it fails instead of skipping.")
    test.stopWatch()
    try test.write("compact to revision 4", .compact(4))
    try test.watch(from: .revision(3), expecting: [])
    let isCompacted = if case .compacted(floor: 4)? = test.watcher?.error { true } else { false }
    #expect(isCompacted)

    test.step("A watch can still start at the floor.")
    try test.watch(from: .revision(4), expecting: ["delete b @4", "put c = 1 @5"])
    try test.transcript.check(against: "history-watch")
  }

  private func put(_ key: Bytes, _ value: Bytes) -> RevisionOperation {
    .put(key: key, value: value, lease: 0, returnsPrevious: false)
  }
}

/// Executes the calls of one watcher at a time on a cluster, and transcribes them.
private struct WatchScenario {
  private(set) var transcript = Transcript()
  private(set) var watcher: HistoryWatcher?
  private let cluster: TestCluster
  private let keyspace: KeyspaceID
  private let leader: Int
  private var calls = CoordinationCalls()
  /// The watcher's calls that have no reply yet.
  private var pending: [(id: CallID, node: Int, stream: UInt32)] = []

  init() throws {
    cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 1490)
    let create = MetaCommand.createHistoryKeyspace(name: "config", retentionSeconds: 0)
    _ = try cluster.askLeader(cluster.mutation(.meta(create)), of: .meta)
    try cluster.run(milliseconds: 500)
    keyspace = try #require(cluster.nodes[0].map.keyspace(named: "config")).id
    leader = try #require(cluster.leader(of: GroupID(1)))
  }

  mutating func step(_ text: String) { transcript.title(text) }

  mutating func write(_ text: String, _ request: HistoryRequest) throws {
    note("client > n\(leader + 1)", text)
    let reply = try #require(try cluster.askLeader(cluster.mutation(.history(keyspace, request))))
    note("n\(leader + 1) > client", describe(reply))
  }

  mutating func watch(from start: HistoryWatcher.Start, expecting events: [String]) throws {
    stopWatch()
    watcher = HistoryWatcher(
      KeyRange(prefix: ""), start: start, withPrevious: false, options: CallOptions())
    try expect(events)
  }

  mutating func stopWatch() {
    watcher = nil
    pending = []
  }

  /// Runs the watcher for 50 ms, and expects it to deliver exactly these events.
  @discardableResult
  mutating func expect(_ events: [String]) throws -> [HistoryWatcher.Item] {
    var items: [HistoryWatcher.Item] = []
    for _ in 0..<5 {
      completeCalls()
      let taken = watcher?.take() ?? []
      for event in taken.compactMap(\.event) { note("watch emits", describe(event)) }
      items += taken
      watcher?.advance(now: cluster.now.instant, into: &calls)
      for call in calls.take() { try start(call) }
      try cluster.run(milliseconds: 10)
    }
    if let error = watcher?.error { note("watch fails", "\(error)") }
    #expect(items.compactMap(\.event).map(describe) == events)
    return items
  }

  private mutating func start(_ call: CoordinationCalls.Call) throws {
    switch call.operation {
    case .history(let read):
      let text =
        if case .changes(_, let from, _) = read {
          "read the changes from revision \(from.revision)"
        } else {
          "read the \(read)"
        }
      try send(Request(.read(.history(keyspace, read))), text, to: leader, for: call.id)
    case .watch(let node, let poll):
      let text = "poll after log index \(try #require(poll.cursors.first).after.rawValue)"
      try send(Request(.watch(poll)), text, to: Int(node.rawValue) - 1, for: call.id)
    default: Issue.record("unexpected call: \(call.operation)")
    }
  }

  private mutating func send(_ request: Request, _ text: String, to node: Int, for id: CallID)
    throws
  {
    note("watch > n\(node + 1)", text)
    for stream in try cluster.send([request], at: node) {
      pending.append((id, node, stream))
    }
  }

  private mutating func completeCalls() {
    for call in pending {
      guard let reply = cluster.replies([call.stream], at: call.node).first else {
        continue
      }
      pending.removeAll { $0.stream == call.stream }
      note("n\(call.node + 1) > watch", describe(reply))
      let now = cluster.now.instant
      switch reply {
      case .applied(let result, let receipt):
        watcher?.completed(call.id, .applied(result, receipt), now: now)
      case .watch(let parts): watcher?.completed(call.id, .watch(parts), now: now)
      default: Issue.record("unexpected reply: \(reply)")
      }
    }
  }

  private mutating func note(_ route: String, _ text: String) {
    let padding = String(repeating: " ", count: 13 - route.count)
    transcript.note(milliseconds: cluster.milliseconds, route + padding + text)
  }

  private func describe(_ reply: Reply) -> String {
    switch reply {
    case .applied(.history(let reply), _):
      let head = "revision \(reply.revision), floor \(reply.floor)"
      switch reply.body {
      case .events(let events, _): return describe(events)
      case .refused(let refusal): return "refused as \(refusal); \(head)"
      default: return head
      }
    case .watch(let parts):
      return parts.map { "\(describe($0.events)); through log index \($0.through.rawValue)" }
        .joined()
    default: return "\(reply)"
    }
  }

  private func describe(_ events: [RevisionEvent]) -> String {
    events.isEmpty ? "no events" : events.map(describe).joined(separator: ", ")
  }

  private func describe(_ event: RevisionEvent) -> String {
    let value = event.kind == .put ? " = \(event.record.value.text ?? "")" : ""
    return "\(event.kind) \(event.record.key.text ?? "")\(value) @\(event.revision)"
  }
}

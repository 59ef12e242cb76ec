import KVBase
import KVLog
import Testing

@testable import KVSimulator

@Suite struct BacklogChecksTests {
  private let group = GroupID(1)
  private var checks = RaftChecks(nodes: 3, groups: 2)

  /// Writes the entry whose index and term are `number`, with a payload beyond the backlog's limit.
  private mutating func write(_ number: UInt64, on node: NodeID, isElected: Bool) {
    let entry = LogEntry(
      index: LogIndex(number), term: Term(number), kind: .command, logTimeMilliseconds: 1,
      payload: Bytes(String(repeating: "x", count: 300)))
    let role = NodeEvent.role(group: group, role: .leader, term: Term(number), leader: nil)
    checks.turn(
      of: node, persists: [(number, [.entries(group, [entry])])], events: isElected ? [role] : [])
    checks.persisted(number, by: node)
  }

  @Test mutating func aNewLeaderMayWriteItsFirstEntryDespiteABacklog() {
    checks.backlogBytes = 100
    write(1, on: NodeID(1), isElected: true)
    write(1, on: NodeID(2), isElected: false)
    checks.turn(of: NodeID(2), persists: [], events: [.committed(group: group, index: LogIndex(1))])
    write(2, on: NodeID(2), isElected: true)
    #expect(checks.removeFindings().isEmpty)
  }

  @Test func theAppliedPartOfAWriteDoesNotCountAsBacklog() {
    let entries = (1...3 as ClosedRange<UInt64>).map {
      LogEntry(
        index: LogIndex($0), term: Term(1), kind: .command, logTimeMilliseconds: 1, payload: Bytes()
      )
    }
    var received = ReceivedEntries()
    received.wrote(entries)
    received.applied(through: 2)
    #expect(received.bytes(committedThrough: 2) == 0)
    #expect(received.bytes(committedThrough: 3) == entries[2].encodedSize)
  }
}

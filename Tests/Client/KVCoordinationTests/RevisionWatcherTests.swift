import KVBase
import KVClientCore
import KVCommand
import KVCoordination
import KVWire
import Testing

/// Covers the choice of requests and the rare replies. The simulator checks the delivered events.
@Suite struct RevisionWatcherTests {
  private var driven = Driven(
    RevisionWatcher(KeyRange(prefix: ""), from: 5, withPrevious: false, options: CallOptions()))

  private func events(_ revisions: Revision...) -> [RevisionEvent] {
    revisions.map {
      RevisionEvent(.put, .init(key: "k", value: "", stamp: .init(modified: $0)), previous: nil)
    }
  }

  private func stored(_ body: HistoryReply.Body, at revision: Revision = 5, in id: UInt32 = 9)
    -> Outcome
  {
    var receipt = Model.receipt(LogIndex(1))
    receipt.lineage = 1
    let reply = HistoryReply(body, keyspace: KeyspaceID(id), revision: revision, floor: 0)
    return .applied(.history(reply), receipt)
  }

  private func polled(_ events: [RevisionEvent], _ revision: Revision) -> Outcome {
    var part = WatchProgress(PartitionID(0), .ok, through: LogIndex(UInt64(revision.rawValue)))
    part.events = events
    part.revision = revision
    return .watch([part])
  }

  /// Answers the last call. Describes the resulting page and the calls in flight.
  private mutating func answer(_ outcome: Outcome) -> String {
    driven.answer(driven.pending.count - 1, with: outcome)
    var words = driven.machine.take().map { ["\($0.events.map(\.revision)) \($0.revision)"] } ?? []
    driven.advance(by: .seconds(1))
    for call in driven.pending {
      switch call.operation {
      case .watch(_, let poll): words.append(poll.waitMilliseconds > 0 ? "poll" : "probe")
      case .history(.changes(_, let from, _)): words.append("\(from.revision).\(from.ordinal)")
      default: words.append("head")
      }
    }
    if driven.machine.isUnavailable { words.append("unavailable") }
    return (driven.machine.error == nil ? words : words + ["ended"]).joined(separator: " ")
  }

  @Test mutating func theSourcesAlternateWithoutRepeatingAnEvent() {
    let steps: [(target: Revision, reply: Outcome, expected: String)] = [
      (0, stored(.events(events(5), next: .init(5, ordinal: 1))), "[5] 4 5.1"),
      (0, stored(.events([], next: .init(6))), "[] 5 poll"),
      (7, polled(events(5, 6), 7), "[6] 7 poll"),
      (7, polled(events(6, 8), 8), "[8] 8 poll"),
      (0, Model.unavailable, "head"), (0, Model.unavailable, "head unavailable"),
      (0, stored(.done, at: 9), "probe"), (0, polled([], 8), "9.0"),
      (0, stored(.events(events(9), next: .init(10)), at: 9), "[9] 9 poll"),
    ]
    for step in steps {
      driven.machine.catchUp(to: step.target)
      driven.advance()
      let found = answer(step.reply)
      #expect(found == step.expected)
    }
  }

  @Test(arguments: [(4, 9), (5, 10)] as [(Revision, UInt32)])
  mutating func aLowerRevisionOrAnotherKeyspaceEndsTheWatch(revision: Revision, id: UInt32) {
    _ = answer(stored(.events([], next: .init(6))))
    _ = answer(Model.unavailable)
    let found = answer(stored(.done, at: revision, in: id))
    #expect(found == "ended")
  }
}

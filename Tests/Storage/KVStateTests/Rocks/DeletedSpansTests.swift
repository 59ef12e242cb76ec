import KVBase
import KVState
import Testing

@testable import KVRocks

@Suite struct DeletedSpansTests {
  private let replica = StateKey(GroupID(1), Generation(1))

  @Test func tooManySpansAreReplacedByASurvey() {
    var spans = DeletedSpans()
    spans.surveyFrom = nil
    for keyspace in 0...UInt32(DeletedSpans.limit) {
      spans.noteRow(replica.record(KeyspaceID(keyspace), "k"), sequence: 1)
    }
    let remaining = spans.take { _ in true }
    #expect(spans.surveyFrom == Bytes() && remaining.count == 1)
  }

  @Test func theSurveyPassesAllProgressRowsInOneStep() throws {
    let end = try #require(DeletedSpans.endOfArea(of: replica.progress(slot: 0)))
    #expect(replica.progress(slot: .max) < end)
    #expect(end <= replica.records(of: KeyspaceID(0)).from)
  }
}

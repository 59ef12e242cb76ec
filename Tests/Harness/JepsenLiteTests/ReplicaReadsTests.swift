import JepsenHistory
import Testing

@testable import JepsenCluster
@testable import JepsenRun

@Suite struct ReplicaReadsTests {
  private func answer(_ value: String?) -> CallResult? {
    var answer = CallResult(.done)
    answer.value = value
    return answer
  }

  private func judge(_ values: [String: [String?]], unread: Int? = nil) -> Verdict {
    var found: [(node: Int, records: ReplicaReads.Found)] = []
    for node in 1...3 {
      var records: ReplicaReads.Found = [:]
      for (key, copies) in values {
        records[key] = .some(node == unread ? nil : answer(copies[node - 1]))
      }
      found.append((node, records))
    }
    return ReplicaReads.check(found, keys: values.keys.sorted(), skipped: 0)
  }

  @Test func equalCopiesPass() {
    #expect(judge(["a": ["1", "1", "1"], "b": [nil, nil, nil]]).status == .passed)
  }

  @Test func aDifferentCopyIsFound() {
    let verdict = judge(["a": ["1", "1", "1"], "b": ["2", "2", "3"]])
    #expect(verdict.status == .violated)
    #expect(verdict.text == "replicas differ: key b is '2' on n1 and '3' on n3")
    #expect(judge(["a": ["1", nil, "1"]]).status == .violated)
    // These values look equal, but their bytes differ.
    #expect(judge(["a": ["\u{E9}", "e\u{301}", "\u{E9}"]]).status == .violated)
  }

  @Test func aKeyIsComparedOnTheNodesThatReplicateIt() {
    let found: [(node: Int, records: ReplicaReads.Found)] = [
      (1, ["a": answer("1")]), (4, ["b": answer("2")]), (5, ["a": answer("1"), "b": answer("3")]),
    ]
    #expect(ReplicaReads.check(found, keys: ["a"], skipped: 0).status == .passed)
    #expect(ReplicaReads.check(found, keys: ["a", "b"], skipped: 0).status == .violated)
    #expect(ReplicaReads.check(found, keys: ["a", "c"], skipped: 0).status == .unknown)
  }

  @Test func unreadCopiesProveNothing() {
    #expect(judge(["a": ["1", "1", "1"]], unread: 2).status == .unknown)
    #expect(judge([:]).status == .unknown)
    // A difference between the copies that were read is sufficient.
    #expect(judge(["a": ["1", "1", "2"]], unread: 2).status == .violated)
  }
}

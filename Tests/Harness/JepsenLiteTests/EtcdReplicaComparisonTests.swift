import KVBase
import KVCommandLine
import TestSupport
import Testing

@testable import JepsenCluster

@Suite(.ownProcess) struct EtcdReplicaComparisonTests {
  /// A fake of one member's range API.
  private struct Member {
    var values = Dictionary(uniqueKeysWithValues: (100..<350).map { ("k\($0)", "v") })
    var revision = 9
    var isDown = false

    func range(_ body: String) -> EtcdEndpoint.Result {
      guard !isDown, let request = try? JSON(parsing: body.utf8),
        request["serializable"] == .bool(true), let limit = request["limit"]?.integer,
        let start = Encodings.bytes(base64: request["key"]?.text ?? "")
      else { return .refused("no response") }
      let rest = values.filter { !$0.key.utf8.lexicographicallyPrecedes(start) }.sorted(by: <)
      let page = rest.prefix(limit).map { key, value in
        JSON.object(["key": .text(Encodings.base64(Array(key.utf8))), "value": .text(value)])
      }
      return .response(
        .object([
          "header": .object(["revision": .text("\(revision)")]), "kvs": .array(page),
          "more": .bool(rest.count > limit),
        ]))
    }
  }

  private func compare(changingN3 change: (inout Member) -> Void) async -> Inspection {
    var members = [Member(), Member(), Member()]
    change(&members[2])
    return await EtcdReplicaComparison(nodes: 3) { [members] in members[$0 - 1].range($1) }.run()
  }

  @Test func equalMembersPass() async {
    let result = await compare { _ in }
    #expect(result.isPassed && result.text == "3 nodes store the same 250 keys at revision 9")
  }

  @Test(arguments: [("k100", "other"), ("k200", nil), ("k349", nil), ("k999", "extra")])
  func aDifferenceOnAnyPageIsAViolation(key: String, value: String?) async {
    let result = await compare { $0.values[key] = value }
    #expect(!result.isPassed && result.couldCheck)
    #expect(result.text.hasSuffix("n1 and n3 differ at the key '\(key)'"))
  }

  @Test func aLaggingOrUnreachableMemberGivesNoVerdict() async {
    for result in [await compare { $0.revision = 8 }, await compare { $0.isDown = true }] {
      #expect(!result.isPassed && !result.couldCheck)
    }
  }
}

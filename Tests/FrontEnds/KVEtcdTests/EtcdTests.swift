import KVBase
import KVClientCore
import KVCommand
import KVEtcdWire
import KVNodeContract
import KVWire
import Testing

@testable import KVEtcd

private func nested(_ depth: Int) -> String {
  (1..<depth).reduce("{}") { inner, _ in #"{"success":[{"request_txn":\#(inner)}]}"# }
}

private func event(_ revision: Revision) -> RevisionEvent {
  let record = RevisionedRecord(key: "k", value: "v", stamp: RevisionStamp(modified: revision))
  return RevisionEvent(.put, record, previous: nil)
}

@Suite struct EtcdTests {
  @Test func transactionsAreValidated() throws {
    let transcoder = JSONTranscoder(try #require(EtcdMethod.transaction.gateway).request)
    let many = [String](repeating: "{}", count: 129).joined(separator: ",")
    let cases: [(json: String, error: String)] = [
      (#"{"compare":[{"key":"_w","modRevision":7,"target":2,"x":[{}],"lease":null}]}"#, "none"),
      (nested(32), "none"), (nested(33), "too many operations"), (nested(500), "levels deep"),
      (#"{"compare":[\#(many)]}"#, "too many operations"),
      (#"{"success":[{}],"compare":[{}]}"#, "key is not provided"),
      (#"{"success":[{}]}"#, "key not found"),
      (#"{"compare":[{"key":"YQ==","target":5}]}"#, "unknown target"),
      (#"{"compare":[{"key":"a!"}]}"#, "invalid value of 'key'"),
      (#"{"compare":[{"lease":"9223372036854775808"}]}"#, "invalid value of 'lease'"),
      ("{}{}", "the end of the body"),
    ]
    for (json, expected) in cases {
      var message = "none"
      do {
        let messages = try transcoder.messages(from: Array(json.utf8), limit: 1)
        _ = try OperationDecoder.decode(.transaction, from: messages[0])
      } catch {
        message = error.message
      }
      #expect(message.contains(expected))
    }
  }

  @Test(arguments: [
    "08", "0a0561", "0001", "0b", "0affffffffffffffffff01", "08ffffffffffffffffffff01",
  ])
  func malformedProtobufIsRefused(_ digits: String) throws {
    let bytes = Bytes(try #require(Encodings.bytes(hexadecimal: digits)))
    #expect(throws: EtcdError.self) { try ProtoMessage(bytes) }
  }

  @Test func longBoundsSelectTheSameKeys() throws {
    let longest = [UInt8]([97, 255]).map { [UInt8](repeating: $0, count: Limits.keyBytes) }
    let keys = (longest + [[97], [98], Array(longest[0].dropLast()) + [98]]).map { Bytes($0) }
    let bounds = keys + longest.map { Bytes($0 + [0]) }
    for from in bounds {
      for end in bounds + ["", "\0"] {
        let selector = try KeySelector(from, end: end)
        let expected = keys.filter {
          end.isEmpty ? $0 == from : $0 >= from && (end == "\0" || $0 < end)
        }
        #expect(keys.filter(selector.contains) == expected)
        #expect(HistoryRequest.operation(.range(RangeQuery(selector))).isValid)
      }
    }
  }

  @Test func onlyWholeRevisionsAreReleased() {
    var buffer = EventBuffer()
    buffer.add([2, 3, 3, 4].map(event), through: 3)
    var released = [buffer.take(through: 2), buffer.take(through: .max)]
    buffer.add([4, 6].map(event), through: 7)
    released.append(buffer.take(through: 5))
    let expected: [[Revision]] = [[2], [3, 3], [4, 4]]
    #expect(released.map { $0.map(\.revision) } == expected)
    buffer.discard()
    #expect(buffer.delivered == 5)
  }

  @Test func anUnknownOutcomeIsAlwaysATimeout() {
    for code in StatusCode.allCases {
      let outcome = Outcome.unknown(Failure(code, .noLeader, notStarted: false, ""))
      #expect(EtcdError(outcome) == .timedOut)
    }
  }

  @Test func onlyAFullDiskExceedsTheDatabaseSpace() {
    let full = Refusals.diskFull(on: [NodeID(1)], in: GroupID(1), retry: .shortly)
    #expect(full.cause == .diskFull)
    #expect(EtcdError(.rejected(full)).message == "etcdserver: mvcc: database space exceeded")
    let busy = Failure(full.code, full.reason, notStarted: true, "overloaded")
    #expect(EtcdError(.rejected(busy)) == .tooManyRequests)
  }
}

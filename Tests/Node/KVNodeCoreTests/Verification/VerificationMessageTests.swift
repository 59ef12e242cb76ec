import GoldenBytes
import KVBase
import KVCommand
import KVNodeContract
import KVWire
import Testing

@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

@Suite struct VerificationGoldenBytesTests {
  @Test func everyMessageHasItsGoldenBytesAndIsReadBack() throws {
    let group = GroupID(5)
    let index = LogIndex(77)
    let from = ReplicaID(node: NodeID(1))
    let to = ReplicaID(node: NodeID(2), ordinal: 3)
    let comparison = StateComparison(
      group: group, index: index,
      replicas: [.init(from, isVoter: true, digest: 0xABCD), .init(to, isVoter: false)])
    let bodies: [(String, VerificationMessage.Body)] = [
      ("query", .query(group, index, isUrgent: true)),
      ("pending", .response(group, index, .pending(progress: 9))),
      ("done", .response(group, index, .done(0xABCD))),
      ("unavailable", .response(group, index, .unavailable)),
      ("concluded", .concluded(comparison)),
    ]
    let samples = try bodies.map { name, body in
      let payload = PeerPayload.verification(VerificationMessage(from: from, to: to, body: body))
      var writer = ByteWriter()
      var envelope: PeerEnvelope?
      payload.encode(after: &envelope, into: &writer)
      let bytes = writer.take()
      var reader = ByteReader(bytes)
      envelope = nil
      let decoded = try PeerPayload(from: &reader, after: &envelope)
      #expect(decoded == payload && reader.isAtEnd)
      return (name: name, bytes: bytes.hexadecimal)
    }
    let problems = try GoldenBytes.problems(
      "verification", version: Int(ClusterVersion.second.rawValue), samples)
    #expect(problems.isEmpty, "\(problems.joined(separator: "\n"))")
  }
}

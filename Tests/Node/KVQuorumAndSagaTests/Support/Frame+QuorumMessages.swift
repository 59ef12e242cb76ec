import KVBase
import KVWire

@testable import KVAPEngine
@testable import KVNodeContract
@testable import KVNodeCore

extension APMessage.Body {
  var isUpdate: Bool { if case .update = self { true } else { false } }
}

extension Frame {
  /// The bodies of the ap messages in a peer frame.
  var quorumMessages: [APMessage.Body] {
    guard type == .peer else { return [] }
    var reader = ByteReader(payload)
    var envelope: PeerEnvelope?
    var bodies: [APMessage.Body] = []
    while !reader.isAtEnd, let payload = try? PeerPayload(from: &reader, after: &envelope) {
      if case .partition(let message) = payload { bodies.append(message.body) }
    }
    return bodies
  }
}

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
    peerPayloads.compactMap { if case .partition(let message) = $0 { message.body } else { nil } }
  }

  var peerPayloads: [PeerPayload] {
    guard type == .peer else { return [] }
    var reader = ByteReader(payload)
    var envelope: PeerEnvelope?
    var payloads: [PeerPayload] = []
    while !reader.isAtEnd, let payload = try? PeerPayload(from: &reader, after: &envelope) {
      payloads.append(payload)
    }
    return payloads
  }
}

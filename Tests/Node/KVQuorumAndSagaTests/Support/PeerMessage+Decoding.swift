import KVBase

@testable import KVCPEngine
@testable import KVNodeContract
@testable import KVNodeCore

extension PeerMessage {
  /// Decodes the next message of a frame, which must be addressed to a Raft group.
  init(from reader: inout ByteReader, after envelope: inout PeerEnvelope?) throws(WireError) {
    guard case .group(let message) = try PeerPayload(from: &reader, after: &envelope) else {
      throw .invalid("peer message: not a group's")
    }
    self = message
  }
}

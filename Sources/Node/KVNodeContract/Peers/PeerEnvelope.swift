package import KVBase
package import KVWire

/// The component of the receiving node that a peer message is addressed to.
package enum PeerService: UInt8, Sendable {
  case raft = 1
  case ap = 2
  case clock = 3
  case saga = 4
  case move = 5
  case verification = 6
  case disk = 7
  case heartbeat = 8
  case holder = 9
  case port = 10
  case catchUp = 11
  case vitals = 12
}

/// The header that consecutive messages in a PEER frame share, so that it is encoded only once: u8
/// service, u64 sender, u64 recipient.
package struct PeerEnvelope: Hashable, Sendable {
  /// The byte that introduces an envelope. No message has kind 0, so a decoder can tell the two
  /// apart.
  package static let marker: UInt8 = 0

  package var service: PeerService
  package var from: ReplicaID
  package var to: ReplicaID

  /// Appends the envelope, unless it equals the previous message's envelope.
  fileprivate func encode(after last: inout PeerEnvelope?, into writer: inout ByteWriter) {
    guard last != self else { return }
    writer.append(Self.marker)
    writer.append(service.rawValue)
    writer.append(from.rawValue)
    writer.append(to.rawValue)
    last = self
  }

  package init(service: PeerService, from: ReplicaID, to: ReplicaID) {
    self.service = service
    self.from = from
    self.to = to
  }

  /// Reads the envelope of a frame's next message. `last` is that of the previous message, or `nil`
  /// at the start of a frame.
  package init(from reader: inout ByteReader, after last: PeerEnvelope?) throws(WireError) {
    if try reader.read(UInt8.self) == Self.marker {
      self = try PeerEnvelope(from: &reader)
    } else {
      // The byte was the message's kind and not an envelope marker, so put it back.
      reader.offset -= 1
      guard let last else { throw .invalid("peer message: missing envelope") }
      self = last
    }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let service: PeerService = try reader.readCase(what: "peer message service")
    self.service = service
    from = ReplicaID(rawValue: try reader.read(UInt64.self))
    to = ReplicaID(rawValue: try reader.read(UInt64.self))
  }
}

/// A message that can be sent in a PEER frame.
package protocol PeerEncodable {
  var envelope: PeerEnvelope { get }
  var priority: PeerPriority { get }
  /// Appends the message without its envelope.
  func encode(into writer: inout ByteWriter)
}

extension PeerEncodable {
  package var priority: PeerPriority { .control }

  /// Appends the encoded message. `last` holds the envelope of the previous message in the frame,
  /// which is not repeated if it is the same. `last` is then updated.
  package func encode(after last: inout PeerEnvelope?, into writer: inout ByteWriter) {
    envelope.encode(after: &last, into: &writer)
    encode(into: &writer)
  }
}

package import KVAPEngine
package import KVBase
package import KVCPEngine
package import KVNodeContract

/// One message between nodes. A PEER frame holds any number of them. Each is preceded by a zero
/// byte and a `PeerEnvelope` (service, sender, recipient), unless that envelope equals the previous
/// message's.
package enum PeerPayload: PeerEncodable, Hashable, Sendable {
  case group(PeerMessage)
  case partition(APMessage)
  case clock(ClockMessage)
  case saga(LeaderEnvelope)
  case move(MoveReport)
  case verification(VerificationMessage)
  case disk(DiskNotice)
  case heartbeat(SharedHeartbeat)
  case holder(HolderMessage)
  case port(PortMessage)
  case catchUp(CatchUpNotice)
  case vitals(VitalsNotice)

  package var envelope: PeerEnvelope {
    switch self {
    case .group(let message): message.envelope
    case .partition(let message): message.envelope
    case .clock(let message): message.envelope
    case .saga(let post): post.envelope
    case .move(let report): report.envelope
    case .verification(let message): message.envelope
    case .disk(let notice): notice.envelope
    case .heartbeat(let message): message.envelope
    case .holder(let message): message.envelope
    case .port(let message): message.envelope
    case .catchUp(let notice): notice.envelope
    case .vitals(let notice): notice.envelope
    }
  }

  package func encode(into writer: inout ByteWriter) {
    switch self {
    case .group(let message): message.encode(into: &writer)
    case .partition(let message): message.encode(into: &writer)
    case .clock(let message): message.encode(into: &writer)
    case .saga(let post): post.encode(into: &writer)
    case .move(let report): report.encode(into: &writer)
    case .verification(let message): message.encode(into: &writer)
    case .disk(let notice): notice.encode(into: &writer)
    case .heartbeat(let message): message.encode(into: &writer)
    case .holder(let message): message.encode(into: &writer)
    case .port(let message): message.encode(into: &writer)
    case .catchUp(let notice): notice.encode(into: &writer)
    case .vitals(let notice): notice.encode(into: &writer)
    }
  }

  /// Decodes the next message of a frame. `envelope` holds the header (service, sender, recipient)
  /// of the previous message, or `nil` at the start of a frame. It is updated if this message has
  /// its own header.
  package init(
    from reader: inout ByteReader, after envelope: inout PeerEnvelope?
  ) throws(WireError) {
    let next = try PeerEnvelope(from: &reader, after: envelope)
    envelope = next
    try self.init(from: &reader, between: next)
  }

  init(from reader: inout ByteReader, between envelope: PeerEnvelope) throws(WireError) {
    switch envelope.service {
    case .raft: self = .group(try PeerMessage(from: &reader, between: envelope))
    case .ap: self = .partition(try APMessage(from: &reader, between: envelope))
    case .clock: self = .clock(try ClockMessage(from: &reader, between: envelope))
    case .saga: self = .saga(try LeaderEnvelope(from: &reader, between: envelope))
    case .move: self = .move(try MoveReport(from: &reader, between: envelope))
    case .verification:
      self = .verification(try VerificationMessage(from: &reader, between: envelope))
    case .disk: self = .disk(try DiskNotice(from: &reader, between: envelope))
    case .holder: self = .holder(try HolderMessage(from: &reader, between: envelope))
    case .port: self = .port(try PortMessage(from: &reader, between: envelope))
    case .catchUp: self = .catchUp(try CatchUpNotice(from: &reader, between: envelope))
    case .vitals: self = .vitals(try VitalsNotice(from: &reader, between: envelope))
    case .heartbeat: self = .heartbeat(try SharedHeartbeat(from: &reader, between: envelope))
    }
    switch envelope.service {
    case .disk, .holder, .port, .heartbeat, .catchUp, .vitals:
      // These messages keep only the nodes of their envelope, so any other bits would be lost.
      guard self.envelope == envelope else { throw .invalid("envelope of a message between nodes") }
    case .raft, .ap, .clock, .saga, .move, .verification: break
    }
  }
}

package import KVBase

/// The component of the receiving node that a peer message is addressed to.
package enum PeerService: UInt8, Sendable {
  case raft = 1
  case ap = 2
  case clock = 3
  case saga = 4
  case move = 5
}

/// The header that consecutive messages in a PEER frame share, so that it is encoded only once: u8
/// service, u64 sender, u64 recipient.
package struct PeerEnvelope: Hashable, Sendable {
  /// The byte that introduces an envelope. No message has kind 0, so a decoder can tell the two
  /// apart.
  static let marker: UInt8 = 0

  var service: PeerService
  var from: ReplicaID
  var to: ReplicaID

  /// Appends the envelope, unless it equals the previous message's envelope.
  func encode(after last: inout PeerEnvelope?, into writer: inout ByteWriter) {
    guard last != self else { return }
    writer.append(Self.marker)
    writer.append(service.rawValue)
    writer.append(from.rawValue)
    writer.append(to.rawValue)
    last = self
  }

  init(service: PeerService, from: ReplicaID, to: ReplicaID) {
    self.service = service
    self.from = from
    self.to = to
  }

  fileprivate init(from reader: inout ByteReader) throws(WireError) {
    let raw = try reader.read(UInt8.self)
    guard let service = PeerService(rawValue: raw) else {
      throw .unknownValue(what: "peer message service", value: UInt64(raw))
    }
    self.service = service
    from = ReplicaID(rawValue: try reader.read(UInt64.self))
    to = ReplicaID(rawValue: try reader.read(UInt64.self))
  }
}

/// One message between nodes. A PEER frame holds any number of them. Each is preceded by a zero
/// byte and a `PeerEnvelope` (service, sender, recipient), unless that envelope equals the previous
/// message's.
package enum PeerPayload: Hashable, Sendable {
  case group(PeerMessage)
  case partition(APMessage)
  case clock(ClockMessage)
  case saga(SagaEnvelope)
  case move(MoveReport)

  /// The sending replica.
  var from: ReplicaID {
    switch self {
    case .group(let message): message.from
    case .partition(let message): message.from
    case .clock(let message): message.from
    case .saga(let post): post.from
    case .move(let report): report.from
    }
  }

  /// Appends the encoded message. `last` holds the header (service, sender, recipient) of the
  /// previous message in the frame, which is not repeated if it is the same. `last` is then
  /// updated.
  package func encode(after last: inout PeerEnvelope?, into writer: inout ByteWriter) {
    switch self {
    case .group(let message):
      message.encode(after: &last, into: &writer)
    case .partition(let message):
      PeerEnvelope(service: .ap, from: message.from, to: message.to)
        .encode(after: &last, into: &writer)
      message.encode(into: &writer)
    case .clock(let message):
      PeerEnvelope(service: .clock, from: message.from, to: message.to)
        .encode(after: &last, into: &writer)
      message.encode(into: &writer)
    case .saga(let post):
      PeerEnvelope(service: .saga, from: post.from, to: post.to)
        .encode(after: &last, into: &writer)
      post.encode(into: &writer)
    case .move(let report):
      PeerEnvelope(service: .move, from: report.from, to: report.to)
        .encode(after: &last, into: &writer)
      report.encode(into: &writer)
    }
  }

  /// Decodes the next message of a frame. `envelope` holds the header (service, sender, recipient)
  /// of the previous message, or `nil` at the start of a frame. It is updated if this message has
  /// its own header.
  package init(
    from reader: inout ByteReader, after envelope: inout PeerEnvelope?
  ) throws(WireError) {
    if try reader.read(UInt8.self) == PeerEnvelope.marker {
      envelope = try PeerEnvelope(from: &reader)
    } else {
      // The byte was the message's kind and not an envelope marker, so put it back.
      reader.offset -= 1
    }
    guard let envelope else { throw .invalid("peer message: missing envelope") }
    switch envelope.service {
    case .raft: self = .group(try PeerMessage(from: &reader, between: envelope))
    case .ap: self = .partition(try APMessage(from: &reader, between: envelope))
    case .clock: self = .clock(try ClockMessage(from: &reader, between: envelope))
    case .saga: self = .saga(try SagaEnvelope(from: &reader, between: envelope))
    case .move: self = .move(try MoveReport(from: &reader, between: envelope))
    }
  }
}

/// A request for another node's hybrid clock, or the response. Nodes query each other's clocks
/// before they assign timestamps to ap writes, and to measure the offsets between their physical
/// clocks.
package struct ClockMessage: Hashable, Sendable {
  package enum Body: Hashable, Sendable {
    case request(round: UInt64)
    /// The responder's hybrid clock, and its physical clock in milliseconds since 1970.
    case response(round: UInt64, HybridTime, physical: UInt64)
  }

  package var from: ReplicaID
  package var to: ReplicaID
  package var body: Body

  init(from: NodeID, to: NodeID, _ body: Body) {
    self.from = ReplicaID(node: from)
    self.to = ReplicaID(node: to)
    self.body = body
  }

  /// Encoding: u8 kind (1: request, 2: response), u64 round. A response continues with u64 hybrid
  /// clock and u64 physical clock.
  fileprivate func encode(into writer: inout ByteWriter) {
    switch body {
    case .request(let round):
      writer.append(UInt8(1))
      writer.append(round)
    case .response(let round, let time, let physical):
      writer.append(UInt8(2))
      writer.append(round)
      writer.append(time.rawValue)
      writer.append(physical)
    }
  }

  fileprivate init(
    from reader: inout ByteReader, between envelope: PeerEnvelope
  ) throws(WireError) {
    from = envelope.from
    to = envelope.to
    let kind = try reader.read(UInt8.self)
    let round = try reader.read(UInt64.self)
    switch kind {
    case 1: body = .request(round: round)
    case 2:
      let time = HybridTime(try reader.read(UInt64.self))
      body = .response(round: round, time, physical: try reader.read(UInt64.self))
    default: throw .unknownValue(what: "clock message", value: UInt64(kind))
    }
  }
}

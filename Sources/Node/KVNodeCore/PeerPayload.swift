package import KVBase

/// Which part of a node a message is for.
package enum PeerService: UInt8, Sendable {
  case raft = 1
  case quorum = 2
  case clock = 3
  case saga = 4
  case move = 5
}

/// What messages of one node to another have in common, and what is said once in a frame: u8
/// service, u64 from, u64 to.
package struct PeerEnvelope: Hashable, Sendable {
  /// Stands where a message's kind does: an envelope comes first.
  static let mark: UInt8 = 0

  var service: PeerService
  var from: ReplicaID
  var to: ReplicaID

  /// Appends the envelope, unless it is that of the message before.
  func encode(after last: inout PeerEnvelope?, into writer: inout ByteWriter) {
    guard last != self else { return }
    writer.append(Self.mark)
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
      throw .unknownValue(what: "service of a peer message", value: UInt64(raw))
    }
    self.service = service
    from = ReplicaID(rawValue: try reader.read(UInt64.self))
    to = ReplicaID(rawValue: try reader.read(UInt64.self))
  }
}

/// What a PEER frame holds any number of: messages of the services, each after its envelope, marked
/// by a kind of 0, where that is not the one of the message before it in the frame.
package enum PeerPayload: Hashable, Sendable {
  case group(PeerMessage)
  case partition(QuorumMessage)
  case clock(ClockMessage)
  case saga(SagaPost)
  case move(MoveReport)

  /// Who sends it.
  var from: ReplicaID {
    switch self {
    case .group(let message): message.from
    case .partition(let message): message.from
    case .clock(let message): message.from
    case .saga(let post): post.from
    case .move(let report): report.from
    }
  }

  /// Appends the message. `last`: the envelope of the message before it in the frame, and then this
  /// one's.
  package func encode(after last: inout PeerEnvelope?, into writer: inout ByteWriter) {
    switch self {
    case .group(let message):
      message.encode(after: &last, into: &writer)
    case .partition(let message):
      PeerEnvelope(service: .quorum, from: message.from, to: message.to)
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

  /// Reads the next message of a frame. `envelope`: that of the message before it, and then this
  /// one's; `nil` at the begin of a frame.
  package init(
    from reader: inout ByteReader, after envelope: inout PeerEnvelope?
  ) throws(WireError) {
    if try reader.read(UInt8.self) == PeerEnvelope.mark {
      envelope = try PeerEnvelope(from: &reader)
    } else {
      // The message's own kind.
      reader.offset -= 1
    }
    guard let envelope else { throw .invalid("peer message: no envelope before it") }
    switch envelope.service {
    case .raft: self = .group(try PeerMessage(from: &reader, between: envelope))
    case .quorum: self = .partition(try QuorumMessage(from: &reader, between: envelope))
    case .clock: self = .clock(try ClockMessage(from: &reader, between: envelope))
    case .saga: self = .saga(try SagaPost(from: &reader, between: envelope))
    case .move: self = .move(try MoveReport(from: &reader, between: envelope))
    }
  }
}

/// Nodes ask each other for their hybrid clocks: before versions are given, and to know how far
/// apart their physical clocks are.
package struct ClockMessage: Hashable, Sendable {
  package enum Body: Hashable, Sendable {
    case request(round: UInt64)
    /// The clock, and the physical one in milliseconds since 1970.
    case answer(round: UInt64, HybridTime, physical: UInt64)
  }

  package var from: ReplicaID
  package var to: ReplicaID
  package var body: Body

  init(from: NodeID, to: NodeID, _ body: Body) {
    self.from = ReplicaID(node: from)
    self.to = ReplicaID(node: to)
    self.body = body
  }

  /// u8 kind (1: request, 2: answer), u64 round; of an answer, u64 clock and u64 physical clock.
  fileprivate func encode(into writer: inout ByteWriter) {
    switch body {
    case .request(let round):
      writer.append(UInt8(1))
      writer.append(round)
    case .answer(let round, let time, let physical):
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
      body = .answer(round: round, time, physical: try reader.read(UInt64.self))
    default: throw .unknownValue(what: "clock message", value: UInt64(kind))
    }
  }
}

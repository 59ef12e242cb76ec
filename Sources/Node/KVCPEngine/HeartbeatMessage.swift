internal import KVBase
internal import KVNodeContract
internal import KVRaft

/// A `PeerMessage` that is a heartbeat or its response. An idle node handles little else, and every
/// linearizable read needs these two. Unlike a `PeerMessage`, this type holds no references and has
/// a fixed size, so it is cheap to copy, to encode and to decode.
///
/// After the kind, the group and the term, a heartbeat has four u64 fields: the capped commit
/// index, the round, the leader's commit index and the echoed timestamp. A response has the round
/// (u64), the follower's condition (u8) and its timestamp (u64). A timestamp of 0 means none.
struct HeartbeatMessage: PeerEncodable {
  enum Body {
    case request(RaftMessage.Heartbeat)
    case response(RaftMessage.HeartbeatResponse)
  }

  private static var requestKind: UInt8 { PeerMessage.Kind.heartbeat.rawValue }
  private static var responseKind: UInt8 { PeerMessage.Kind.heartbeatResponse.rawValue }
  private static let requestBytes = 45
  private static let responseBytes = 30

  var group: GroupID
  var from: ReplicaID
  var to: ReplicaID
  var term: Term
  var body: Body

  var envelope: PeerEnvelope { PeerEnvelope(service: .raft, from: from, to: to) }

  func encode(into writer: inout ByteWriter) {
    let kind = if case .request = body { Self.requestKind } else { Self.responseKind }
    writer.append(kind)
    writer.append(group.rawValue)
    writer.append(term.rawValue)
    switch body {
    case .request(let heartbeat):
      writer.append(heartbeat.commit.rawValue)
      writer.append(heartbeat.round)
      writer.append(heartbeat.leaderCommit.rawValue)
      writer.append(heartbeat.echo?.rawValue ?? 0)
    case .response(let response):
      writer.append(response.round)
      writer.append(response.condition.rawValue)
      writer.append(response.stamp?.rawValue ?? 0)
    }
  }
}

extension HeartbeatMessage {
  /// Returns `nil` and reads nothing if the next message is of another kind.
  init?(from reader: inout ByteReader, between envelope: PeerEnvelope) throws(WireError) {
    let kind = try reader.read(UInt8.self)
    reader.offset -= 1
    guard kind == Self.requestKind || kind == Self.responseKind else { return nil }
    let bytes = try reader.read(
      count: kind == Self.requestKind ? Self.requestBytes : Self.responseBytes)
    func word(at offset: Int) -> UInt64 { bytes.load(UInt64.self, at: offset) }
    func stamp(_ raw: UInt64) -> FollowerStamp? { raw == 0 ? nil : FollowerStamp(rawValue: raw) }
    from = envelope.from
    to = envelope.to
    group = GroupID(bytes.load(UInt32.self, at: 1))
    term = Term(word(at: 5))
    if kind == Self.requestKind {
      body = .request(
        .init(
          commit: LogIndex(word(at: 13)), round: word(at: 21), leaderCommit: LogIndex(word(at: 29)),
          echo: stamp(word(at: 37))))
    } else {
      let condition = try FollowerCondition(validating: bytes[21])
      body = .response(.init(round: word(at: 13), condition: condition, stamp: stamp(word(at: 22))))
    }
  }

  /// Returns `nil` for a message of another kind.
  init?(_ message: borrowing PeerMessage) {
    switch message.body {
    case .raft(.heartbeat(let heartbeat)): body = .request(heartbeat)
    case .raft(.heartbeatResponse(let response)): body = .response(response)
    case .raft, .snapshot, .retain: return nil
    }
    group = message.group
    from = message.from
    to = message.to
    term = message.term
  }

  var peerMessage: PeerMessage {
    let raft: RaftMessage.Body =
      switch body {
      case .request(let heartbeat): .heartbeat(heartbeat)
      case .response(let response): .heartbeatResponse(response)
      }
    return PeerMessage(group: group, from: from, to: to, term: term, body: .raft(raft))
  }
}

extension FollowerCondition {
  init(validating raw: UInt8) throws(WireError) {
    guard raw & ~Self.all.rawValue == 0 else {
      throw .unknownValue(what: "follower condition", value: UInt64(raw))
    }
    self.init(rawValue: raw)
  }
}

package import KVBase
package import KVNodeContract
package import KVRaft
package import KVWire

/// A message between replicas of one Raft group. It is encoded as u8 kind, u32 group, u64 term,
/// then the fields of that kind. The sender and the recipient are in the preceding `PeerEnvelope`.
package struct PeerMessage: PeerEncodable, Hashable, Sendable {
  package enum Body: Hashable, Sendable {
    case raft(RaftMessage.Body)
    case snapshot(SnapshotMessage)
    /// Asks a voter to keep the entries after an index. `stateBytes` is the size of the sender's
    /// state on disk.
    case retain(after: LogIndex, followsSnapshot: Bool, stateBytes: UInt64)
  }

  package var group: GroupID
  package var from: ReplicaID
  package var to: ReplicaID
  package var term: Term
  package var body: Body

  package init(group: GroupID, from: ReplicaID, to: ReplicaID, term: Term, body: Body) {
    self.group = group
    self.from = from
    self.to = to
    self.term = term
    self.body = body
  }
}

/// The messages of a snapshot transfer. `transfer` is the sender's ID for the transfer.
package enum SnapshotMessage: Hashable, Sendable {
  /// Leader to follower: a snapshot up to (index, term) is available.
  case offer(transfer: UInt64, index: LogIndex, term: Term)
  /// Follower to leader: requests the next chunk and gives the digest of the chunks received so
  /// far.
  case request(transfer: UInt64, SnapshotPosition)
  case chunk(transfer: UInt64, sequence: UInt64, isLast: Bool, bytes: Bytes)
  /// Follower to leader: ends the transfer. `succeeded` is true if the snapshot was installed
  /// durably, or if the follower had already committed the entries that it covers.
  case done(transfer: UInt64, succeeded: Bool)
}

extension PeerMessage {
  enum Kind: UInt8 {
    case voteRequest = 1
    case voteResponse = 2
    case append = 3
    case appendResponse = 4
    case heartbeat = 5
    case heartbeatResponse = 6
    case timeoutNow = 7
    case snapshotOffer = 16
    case snapshotRequest = 17
    case snapshotChunk = 18
    case snapshotDone = 19
    case retain = 20
  }

  package var envelope: PeerEnvelope { PeerEnvelope(service: .raft, from: from, to: to) }

  /// An empty append must follow the earlier appends, and a repeated offer the earlier chunks.
  /// The small entries of the meta group go first, so that administration works in an overload.
  package var priority: PeerPriority {
    switch kind {
    case .append: group == .meta ? .control : .data
    case .snapshotOffer, .snapshotChunk: .transfer
    default: .control
    }
  }

  /// Returns the group of the next message. The reader is a copy, so nothing is consumed.
  package static func group(ofNextIn reader: ByteReader) throws(WireError) -> GroupID {
    var reader = reader
    _ = try reader.read(UInt8.self)
    return GroupID(try reader.read(UInt32.self))
  }

  package func encode(into writer: inout ByteWriter) {
    if let heartbeat = HeartbeatMessage(self) { return heartbeat.encode(into: &writer) }
    writer.append(kind.rawValue)
    writer.append(group.rawValue)
    writer.append(term.rawValue)
    switch body {
    case .raft(let raft): Self.encode(raft, into: &writer)
    case .snapshot(let snapshot): Self.encode(snapshot, into: &writer)
    case .retain(let index, let followsSnapshot, let stateBytes):
      writer.append(index.rawValue)
      writer.append(followsSnapshot)
      writer.append(stateBytes)
    }
  }

  private var kind: Kind {
    switch body {
    case .raft(.voteRequest): .voteRequest
    case .raft(.voteResponse): .voteResponse
    case .raft(.append): .append
    case .raft(.appendResponse): .appendResponse
    case .raft(.heartbeat): .heartbeat
    case .raft(.heartbeatResponse): .heartbeatResponse
    case .raft(.timeoutNow): .timeoutNow
    case .snapshot(.offer): .snapshotOffer
    case .snapshot(.request): .snapshotRequest
    case .snapshot(.chunk): .snapshotChunk
    case .snapshot(.done): .snapshotDone
    case .retain: .retain
    }
  }

  private static func encode(_ body: RaftMessage.Body, into writer: inout ByteWriter) {
    switch body {
    case .voteRequest(let request):
      writer.append(request.isPreVote)
      writer.append(request.isTransfer)
      writer.append(request.lastIndex.rawValue)
      writer.append(request.lastTerm.rawValue)
    case .voteResponse(let response):
      writer.append(response.isPreVote)
      writer.append(response.granted)
    case .append(let append):
      writer.append(append.previousIndex.rawValue)
      writer.append(append.previousTerm.rawValue)
      writer.append(append.commit.rawValue)
      writer.append(append.round)
      writer.append(UInt32(append.entries.count))
      for position in append.entries.indices { append.entries[position].encode(into: &writer) }
    case .appendResponse(let response):
      writer.append(response.round)
      writer.append(response.condition.rawValue)
      switch response.outcome {
      case .accepted(let match):
        writer.append(true)
        writer.append(match.rawValue)
      case .rejected(let previousIndex, let hint, let hintTerm):
        writer.append(false)
        writer.append(previousIndex.rawValue)
        writer.append(hint.rawValue)
        writer.append(hintTerm.rawValue)
      }
    case .heartbeat, .heartbeatResponse: preconditionFailure("HeartbeatMessage encodes heartbeats")
    case .timeoutNow: break
    }
  }

  private static func encode(_ body: SnapshotMessage, into writer: inout ByteWriter) {
    switch body {
    case .offer(let transfer, let index, let term):
      writer.append(transfer)
      writer.append(index.rawValue)
      writer.append(term.rawValue)
    case .request(let transfer, let position):
      writer.append(transfer)
      writer.append(position.sequence)
      writer.append(position.digest)
    case .chunk(let transfer, let sequence, let isLast, let bytes):
      writer.append(transfer)
      writer.append(sequence)
      writer.append(isLast)
      writer.append(sized: bytes)
    case .done(let transfer, let succeeded):
      writer.append(transfer)
      writer.append(succeeded)
    }
  }

  package init(
    from reader: inout ByteReader, between envelope: PeerEnvelope
  ) throws(WireError) {
    if let heartbeat = try HeartbeatMessage(from: &reader, between: envelope) {
      self = heartbeat.peerMessage
      return
    }
    let kind: Kind = try reader.readCase(what: "peer message")
    from = envelope.from
    to = envelope.to
    group = GroupID(try reader.read(UInt32.self))
    term = Term(try reader.read(UInt64.self))
    switch kind {
    case .voteRequest:
      let isPreVote = try reader.readBool()
      let isTransfer = try reader.readBool()
      let lastIndex = LogIndex(try reader.read(UInt64.self))
      let lastTerm = Term(try reader.read(UInt64.self))
      body = .raft(
        .voteRequest(
          .init(
            isPreVote: isPreVote, lastIndex: lastIndex, lastTerm: lastTerm, isTransfer: isTransfer
          )))
    case .voteResponse:
      let isPreVote = try reader.readBool()
      body = .raft(.voteResponse(.init(isPreVote: isPreVote, granted: try reader.readBool())))
    case .append: body = .raft(.append(try Self.append(from: &reader)))
    case .appendResponse: body = .raft(.appendResponse(try Self.appendResponse(from: &reader)))
    case .heartbeat, .heartbeatResponse: preconditionFailure("HeartbeatMessage decodes heartbeats")
    case .timeoutNow: body = .raft(.timeoutNow)
    case .snapshotOffer, .snapshotRequest, .snapshotChunk, .snapshotDone:
      body = .snapshot(try Self.snapshot(kind, from: &reader))
    case .retain:
      let index = LogIndex(try reader.read(UInt64.self))
      body = .retain(
        after: index, followsSnapshot: try reader.readBool(),
        stateBytes: try reader.read(UInt64.self))
    }
  }

  private static func append(
    from reader: inout ByteReader
  ) throws(WireError) -> RaftMessage.AppendRequest {
    let previousIndex = LogIndex(try reader.read(UInt64.self))
    let previousTerm = Term(try reader.read(UInt64.self))
    let commit = LogIndex(try reader.read(UInt64.self))
    let round = try reader.read(UInt64.self)
    let count = try reader.readCount(
      limit: Limits.frameBytes, minimumSize: LogEntry.headerSize, what: "entries")
    var entries: [LogEntry] = []
    entries.reserveCapacity(count)
    guard previousIndex.rawValue < UInt64.max - UInt64(count) - 1 else {
      throw .invalid("append message: the log index overflows")
    }
    var expected = previousIndex.next
    for _ in 0..<count {
      let entry = try LogEntry(from: &reader)
      guard entry.index == expected else {
        throw .invalid("append message: the entry indexes are not consecutive")
      }
      expected = expected.next
      entries.append(entry)
    }
    return .init(
      previousIndex: previousIndex, previousTerm: previousTerm, commit: commit, round: round,
      entries: entries)
  }

  private static func appendResponse(
    from reader: inout ByteReader
  ) throws(WireError) -> RaftMessage.AppendResponse {
    let round = try reader.read(UInt64.self)
    let condition = try FollowerCondition(validating: try reader.read(UInt8.self))
    guard try reader.readBool() else {
      let previousIndex = LogIndex(try reader.read(UInt64.self))
      let hint = LogIndex(try reader.read(UInt64.self))
      let hintTerm = Term(try reader.read(UInt64.self))
      return .init(
        outcome: .rejected(previousIndex: previousIndex, hint: hint, hintTerm: hintTerm),
        round: round, condition: condition)
    }
    return .init(
      outcome: .accepted(match: LogIndex(try reader.read(UInt64.self))), round: round,
      condition: condition)
  }

  private static func snapshot(
    _ kind: Kind, from reader: inout ByteReader
  ) throws(WireError) -> SnapshotMessage {
    let transfer = try reader.read(UInt64.self)
    switch kind {
    case .snapshotOffer:
      let index = LogIndex(try reader.read(UInt64.self))
      return .offer(transfer: transfer, index: index, term: Term(try reader.read(UInt64.self)))
    case .snapshotRequest:
      let sequence = try reader.read(UInt64.self)
      let digest = try reader.read(UInt64.self)
      return .request(transfer: transfer, SnapshotPosition(sequence: sequence, digest: digest))
    case .snapshotChunk:
      let sequence = try reader.read(UInt64.self)
      let isLast = try reader.readBool()
      let bytes = try reader.readSized(limit: Limits.frameBytes, what: "chunk")
      return .chunk(transfer: transfer, sequence: sequence, isLast: isLast, bytes: bytes)
    default:
      return .done(transfer: transfer, succeeded: try reader.readBool())
    }
  }
}

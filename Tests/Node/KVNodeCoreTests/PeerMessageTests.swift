import KVBase
import KVRaft
import KVWire
import Testing

@testable import KVCPEngine
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

@Suite struct PeerMessageTests {
  static func entry(_ index: UInt64) -> LogEntry {
    LogEntry(
      index: LogIndex(index), term: Term(3), kind: .command, logTimeMilliseconds: 5,
      payload: Bytes("payload \(index)"))
  }

  static let bodies: [PeerMessage.Body] = [
    .raft(
      .voteRequest(
        .init(isPreVote: true, lastIndex: LogIndex(7), lastTerm: Term(2), isTransfer: false))),
    .raft(.voteResponse(.init(isPreVote: false, granted: true))),
    .raft(
      .append(
        .init(
          previousIndex: LogIndex(4), previousTerm: Term(2), commit: LogIndex(3), round: 9,
          entries: [entry(5), entry(6)]))),
    .raft(.appendResponse(.init(outcome: .accepted(match: LogIndex(6)), round: 9))),
    .raft(
      .appendResponse(
        .init(
          outcome: .rejected(previousIndex: LogIndex(4), hint: LogIndex(2), hintTerm: Term(1)),
          round: 9))),
    .raft(.heartbeat(.init(commit: LogIndex(6), round: 10))),
    .raft(.heartbeatResponse(.init(round: 10))),
    .raft(.timeoutNow),
    .snapshot(.offer(transfer: 8, index: LogIndex(100), term: Term(2))),
    .snapshot(.request(transfer: 8, SnapshotPosition(sequence: 1, digest: 5))),
    .snapshot(.chunk(transfer: 8, sequence: 1, isLast: true, bytes: "chunk")),
    .snapshot(.done(transfer: 8, succeeded: false)),
  ]

  static func message(_ body: PeerMessage.Body) -> PeerMessage {
    PeerMessage(
      group: GroupID(2), from: ReplicaID(node: NodeID(1)), to: ReplicaID(node: NodeID(3)),
      term: Term(3), body: body)
  }

  @Test func everyKindRoundTrips() throws {
    var writer = ByteWriter()
    var envelope: PeerEnvelope?
    for body in Self.bodies { Self.message(body).encode(after: &envelope, into: &writer) }
    var reader = ByteReader(writer.take())
    envelope = nil
    for body in Self.bodies {
      #expect(try PeerMessage(from: &reader, after: &envelope) == Self.message(body))
    }
    #expect(reader.isAtEnd)
  }

  /// An envelope names the sending and the receiving replica. A recreated replica has a different
  /// ID.
  @Test func consecutiveMessagesOfAFrameShareAnEqualEnvelope() throws {
    let replacement = ReplicaID(node: NodeID(3), ordinal: 2)
    var messages = Self.bodies.map { Self.message($0) }
    messages[3].to = replacement
    messages[4].to = replacement
    let payload = try #require(Self.payloads(messages).first)
    var reader = ByteReader(payload)
    var envelope: PeerEnvelope?
    for message in messages {
      #expect(try PeerMessage(from: &reader, after: &envelope) == message)
    }
    #expect(reader.isAtEnd)
    let alone = messages.reduce(0) { $0 + Self.encoded($1).count }
    // A change of the priority also needs an envelope, because the frame may be split there.
    let sharing = zip(messages, messages.dropFirst()).count {
      $0.to == $1.to && $0.priority == $1.priority
    }
    #expect(sharing >= 3 && payload.count == alone - sharing * 18)
  }

  /// Each frame is decoded independently of earlier frames.
  @Test func everyFrameBeginsWithAnEnvelope() throws {
    let chunk = Self.message(
      .snapshot(
        .chunk(
          transfer: 1, sequence: 1, isLast: false,
          bytes: Bytes(Array(repeating: 1, count: NodeLimits.peerFrameBytes / 3 * 2)))))
    let payloads = Self.payloads([chunk, chunk, chunk])
    #expect(payloads.count == 3)
    for payload in payloads {
      #expect(payload.count <= NodeLimits.peerFrameBytes)
      #expect(try Self.decoded(payload) == chunk)
    }
  }

  @Test func aLargeMessageSharesItsFrameOnlyWithEarlierSmallOnes() throws {
    let bytes = Bytes(Array(repeating: 1, count: NodeLimits.peerFrameBytes))
    let large = Self.message(
      .snapshot(.chunk(transfer: 1, sequence: 1, isLast: false, bytes: bytes)))
    let small = Self.message(.snapshot(.done(transfer: 1, succeeded: true)))
    let payloads = Self.payloads([small, large, large, small])
    #expect(try payloads.dropFirst().map { try Self.decoded($0) } == [large, small])
  }

  /// The frames of another worker keep their priorities too.
  @Test(arguments: [false, true]) func aFrameSplitsByPriority(isFromWorker: Bool) throws {
    let chunk = Self.message(.snapshot(.chunk(transfer: 1, sequence: 1, isLast: false, bytes: "a")))
    let vote = Self.message(.raft(.timeoutNow))
    var frames = PeerFrames()
    for message in [chunk, vote] { frames.append(message, on: ConnectionID(1)) }
    if isFromWorker {
      let other = exchange(&frames, with: PeerFrames())
      frames.append(contentsOf: other)
    }
    var parts: [(priority: PeerPriority, payload: Bytes)] = []
    frames.forEach { parts += frames.split($2, of: $1, on: $0) }
    #expect(parts.map(\.priority) == [.control, .transfer])
    #expect(try parts.map { try Self.decoded($0.payload) } == [vote, chunk])
  }

  /// Returns the payloads of the frames that one turn sends on a connection.
  private static func payloads(_ messages: [PeerMessage]) -> [Bytes] {
    var frames = PeerFrames()
    for message in messages { frames.append(message, on: ConnectionID(1)) }
    var payloads: [Bytes] = []
    frames.forEach { _, writer, range in payloads.append(Bytes(Array(writer.bytes[range]))) }
    return payloads
  }

  @Test func aMessageWithoutAnEnvelopeIsRefused() throws {
    var shared: PeerEnvelope? = PeerEnvelope(
      service: .raft, from: ReplicaID(node: NodeID(1)), to: ReplicaID(node: NodeID(3)))
    var writer = ByteWriter()
    Self.message(.raft(.timeoutNow)).encode(after: &shared, into: &writer)
    #expect(throws: WireError.invalid("peer message: missing envelope")) {
      try Self.decoded(writer.take())
    }
  }

  static func encoded(_ message: PeerMessage) -> Bytes {
    var writer = ByteWriter()
    var envelope: PeerEnvelope?
    message.encode(after: &envelope, into: &writer)
    return writer.take()
  }

  /// Decodes one message, which must fill `bytes`.
  static func decoded(_ bytes: Bytes) throws(WireError) -> PeerMessage {
    var reader = ByteReader(bytes)
    var envelope: PeerEnvelope?
    let message = try PeerMessage(from: &reader, after: &envelope)
    try reader.finish()
    return message
  }

  @Test(arguments: bodies) func everyTruncatedMessageIsRejected(_ body: PeerMessage.Body) throws {
    let bytes = Self.encoded(Self.message(body))
    for count in 0..<bytes.count {
      #expect(throws: WireError.self) { try Self.decoded(bytes[0..<count]) }
    }
  }

  @Test func anAppendWithAGapIsRefused() {
    let bytes = Self.encoded(
      Self.message(
        .raft(
          .append(
            .init(
              previousIndex: LogIndex(4), previousTerm: Term(2), commit: LogIndex(3), round: 9,
              entries: [Self.entry(5), Self.entry(7)])))))
    #expect(throws: WireError.invalid("append message: the entry indexes are not consecutive")) {
      try Self.decoded(bytes)
    }
  }

  @Test func garbageNeverTraps() {
    var random = SeededRandom(seed: 11)
    var decoded = 0
    for _ in 0..<20_000 {
      let count = Int(random.below(120))
      var bytes = (0..<count).map { _ in UInt8(truncatingIfNeeded: random.next()) }
      if count > 18 {
        bytes[0] = 0
        bytes[1] = 1
        bytes[18] = UInt8(random.below(20))
      }
      var reader = ByteReader(Bytes(bytes))
      var envelope: PeerEnvelope?
      if (try? PeerMessage(from: &reader, after: &envelope)) != nil { decoded += 1 }
    }
    #expect(decoded > 0)
  }

  @Test func goldenBytesOfAnAppend() {
    let expected = [
      "0001", "0000000000000001", "0000000000000003", "03", "00000002", "0000000000000003",
      "0000000000000004", "0000000000000002", "0000000000000003", "0000000000000009", "00000002",
      "00000009", "01", "0000000000000005", "0000000000000003", "0000000000000005",
    ].joined()
    #expect(Self.encoded(Self.message(Self.bodies[2])).hexadecimal.hasPrefix(expected))
  }
}

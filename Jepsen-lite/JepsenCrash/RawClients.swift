internal import KVBase
internal import KVCommand
internal import KVLoop
internal import KVWire

/// Sends commands with fabricated client IDs and sequence numbers over a raw socket, bypassing the
/// client library.
struct RawClients: Sendable {
  /// The partition's replies, in request order. An element is `nil` if no reply arrived.
  struct Responses: Sendable {
    var replies: [Reply?]

    var written: Int {
      conclusions.count { if case .effective = $0 { true } else { false } }
    }
    /// Number of commands whose client session was refused when their log entry was applied.
    var refusedApplied: Int { conclusions.count { $0 == .sessionRefused } }
    /// Number of commands that were rejected before they were proposed, because the timestamp in
    /// their client ID was too far in the future.
    var refusedUnstarted: Int { replies.count(where: RawClients.isFinal) - conclusions.count }
    private var conclusions: [Conclusion] {
      replies.compactMap { if case .applied(let result, _) = $0 { result.conclusion } else { nil } }
    }
    var other: Int { replies.count - written - refusedApplied - refusedUnstarted }
  }

  /// The nodes' ports in ID order.
  let ports: [UInt16]
  var key: String
  /// Index of the presumed partition leader in `ports`.
  var leader = 0

  /// Sends one increment for each stamp (a client ID and a sequence number).
  ///
  /// Retries with the same stamp, switching nodes to find the leader. A command is finished once it
  /// has been applied, or rejected because the timestamp in its client ID is too far in the future.
  mutating func addEach(_ stamps: [SessionStamp], within milliseconds: UInt64 = 30_000) async
    -> Responses
  {
    var answers = Responses(replies: Array(repeating: nil, count: stamps.count))
    var open = Array(stamps.indices)
    let deadline = SystemClock.instant() + .milliseconds(milliseconds)
    while !open.isEmpty, SystemClock.instant() < deadline {
      let found = await BadInput.onThread { [self, open] in add(open.map { stamps[$0] }) }
      for (at, reply) in zip(open, found.replies) { answers.replies[at] = reply }
      let before = open.count
      open.removeAll { Self.isFinal(answers.replies[$0]) }
      if open.count == before { leader = (leader + 1) % ports.count }
      if !open.isEmpty { try? await Task.sleep(for: .milliseconds(20)) }
    }
    return answers
  }

  private static func isFinal(_ reply: Reply?) -> Bool {
    switch reply {
    case .applied: true
    case .failed(let failure): failure.reason == .createdAhead
    default: false
    }
  }

  /// Increments the key's counter once for each stamp (a client ID and a sequence number), with all
  /// requests in flight at once. Blocks the thread.
  private func add(_ stamps: [SessionStamp], within milliseconds: UInt64 = 10_000) -> Responses {
    var answers = Responses(replies: Array(repeating: nil, count: stamps.count))
    guard let socket = RawSocket(port: ports[leader]) else { return answers }
    var bytes = BadBytes.hello()
    for (stream, stamp) in stamps.enumerated() {
      bytes += BadBytes.frame(.request, request(stamp).array, stream: UInt32(stream + 1))
    }
    socket.send(bytes)
    var decoder = FrameDecoder()
    var missing = stamps.count
    let deadline = SystemClock.instant() + .milliseconds(milliseconds)
    while missing > 0, SystemClock.instant() < deadline {
      guard let piece = socket.receive(within: 200) else { continue }
      guard !piece.isEmpty else { break }
      decoder.feed(Bytes(piece))
      while let frame = try? decoder.next() {
        guard frame.type == .response, frame.stream > 0, Int(frame.stream) <= stamps.count else {
          continue
        }
        answers.replies[Int(frame.stream) - 1] = try? Reply(decoding: frame.payload)
        missing -= 1
      }
    }
    return answers
  }

  private func request(_ stamp: SessionStamp) -> Bytes {
    let command = Command(
      session: stamp,
      body: .mutate(
        keyspace: .default, key: Bytes(key), .add(delta: 1, minimum: .min, maximum: .max)))
    var encoded = ByteWriter()
    command.encode(into: &encoded)
    var writer = ByteWriter()
    Request(.mutate(command, encoded: encoded.take())).encode(into: &writer)
    return writer.take()
  }
}

import KVBase
import KVCommand
import KVWire

/// The first byte seeds the splitting of the rest into chunks.
@Sendable func runFrames(_ bytes: Bytes) -> Bool {
  guard let seed = bytes.isEmpty ? nil : bytes[0] else { return false }
  var random = SeededRandom(seed: UInt64(seed))
  var decoder = FrameDecoder(limit: 1 << 16)
  var wellFormed = false
  var start = 1
  while start < bytes.count {
    let size = seed == 0 ? bytes.count : 1 + Int(random.below(48))
    let end = min(bytes.count, start + size)
    decoder.feed(bytes[start..<end])
    start = end
    do {
      while let frame = try decoder.next() {
        wellFormed = true
        check(frame)
      }
    } catch { return false }
    require(decoder.bufferedBytes < 1 << 16, "\(decoder.bufferedBytes) bytes buffered")
    require(
      decoder.reservedBytes <= 4 * decoder.bufferedBytes + 64,
      "\(decoder.reservedBytes) bytes reserved for \(decoder.bufferedBytes)")
  }
  return wellFormed
}

/// Checks that a decoded frame survives encoding and decoding.
private func check(_ frame: Frame) {
  var writer = ByteWriter()
  FrameEncoder.append(frame, into: &writer)
  var decoder = FrameDecoder()
  decoder.feed(writer.take())
  let again = try? decoder.next()
  require(again == frame, "\(frame) became \(String(describing: again))")
}

@Sendable func frameSeeds() -> [[UInt8]] {
  var seeds: [[UInt8]] = []
  for type in FrameType.allCases {
    for flags in type == .peer ? [FrameFlags.checksum] : [.checksum, []] {
      var writer = ByteWriter()
      writer.append(type.rawValue)
      for stream in 1...3 as ClosedRange<UInt32> {
        let payload = Bytes([UInt8](repeating: 7, count: Int(stream) * 20))
        FrameEncoder.append(
          Frame(type: type, flags: flags, stream: stream, payload: payload), into: &writer)
      }
      seeds.append(writer.bytes)
    }
  }
  return seeds
}

let sampleSession = SessionStamp(
  client: ClientID(createdMilliseconds: 1_700_000_000_000, random: 42), sequence: 7,
  lowestUnacknowledged: 3)
let sampleMember = MemberRecord(node: NodeID(3), directoryID: 99, address: "127.0.0.1:7403")
let sampleKeyspace = KeyspaceDescriptor(id: KeyspaceID(5), name: "carts", mode: .ap)

@Sendable func commandSamples() -> [Command] {
  let conditions: [Condition] = [
    .always, .ifAbsent, .ifPresent, .ifVersion(LogIndex(8)), .ifValue("old"),
  ]
  var bodies: [CommandBody] = conditions.map {
    .mutate(keyspace: .default, key: "key", .put(value: "value", condition: $0))
  }
  bodies += conditions.map { .mutate(keyspace: .default, key: "key", .delete(condition: $0)) }
  bodies += [
    .mutate(keyspace: .default, key: "n", .add(delta: -1, minimum: 0, maximum: 10)),
    .mutate(keyspace: .default, key: "j", .append(suffix: "tail")),
    .dropKeyspaceRecords(KeyspaceID(4)), .expireSessions(createdThroughMilliseconds: 12),
    .endSession,
    .meta(.createKeyspace(name: "carts", mode: .ap)), .meta(.dropKeyspace(name: "carts")),
    .meta(.registerMember(sampleMember)), .meta(.bootstrap(mapSamples()[1])),
    .meta(.createPinnedKeyspace(name: "locks")), .expireDue, .expire(.default, keys: ["a", "b"]),
    .raiseVersions(above: 1 << 50), .raiseRevisions(copiedAt: 1 << 50),
    .openHistory(.default, HistorySettings(retentionSeconds: 9)),
    .expireDueWithHistory(mebibytes: 2), .sweep(records: 4),
  ]
  var entry = RedisEntry(keyspace: .default)
  entry.writes.append(.init("k", isRow: false, Record(version: .zero, value: "v")))
  entry.writes.append(.init(RedisRow.page(1, of: 3), isRow: true, nil))
  entry.messages = [.init(channel: "c", payload: "m")]
  entry.replies = [.init(stamp: sampleSession, fingerprint: 1, result: RedisResult(.aborted))]
  bodies.append(.redis(entry))
  entry.stagedParts = 2
  bodies += [.redis(entry), .stage(StagedPart(number: 1, payload: "p"))]
  bodies += transactionSamples().map { .transaction($0) }
  bodies += twoPhaseSamples()
  bodies += HistorySamples.requests.map { .history(.default, $0) }
  var limited = Command(session: sampleSession, body: .expireDueWithHistory(mebibytes: 2))
  limited.spaceAllowance = 1 << 30
  return bodies.map { Command(session: sampleSession, body: $0) } + [limited]
}

@Sendable func resultSamples() -> [CommandResult] {
  [
    .written(version: LogIndex(9)), .deleted(existed: true, version: LogIndex(9)),
    .added(value: -4, version: LogIndex(9)), .conditionFailed(current: LogIndex(2)),
    .outOfBounds(current: 3), .notAnInteger, .keyspaceDropped,
    .sessionExpired(renewAt: 8), .sequenceTooLow, .createdAhead(renewAt: 8), .sequenceReused,
    .tooManyUnacknowledged, .done, .keyspace(sampleKeyspace), .keyspaceExists(sampleKeyspace),
    .noSuchKeyspace, .tooManyKeyspaces, .invalidName, .directoryIDConflict(recorded: 6),
    .appended(length: 12, version: LogIndex(9)), .valueTooLong(current: 12),
  ] + transactionResultSamples() + twoPhaseResultSamples()
}

@Sendable func mapSamples() -> [ClusterMap] {
  let set = ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))])
  var full = ClusterMap(
    forming: 77, members: [sampleMember], replicaSets: [set, set, set], defaultMode: .cp)
  full.keyspaces.append(sampleKeyspace)
  full.dropped = [KeyspaceID(2), KeyspaceID(3)]
  var pinned = full
  pinned.keyspaces.append(KeyspaceDescriptor(id: KeyspaceID(6), name: "locks", mode: .cp))
  pinned.keyspaces[pinned.keyspaces.count - 1].pinnedPartition = PartitionID(1)
  var gathered = full
  gathered.version = .fourth
  gathered.gatheringNode = NodeID(1)
  var zoned = full
  zoned.version = .fifth
  zoned.gatheringZone = "east"
  return [.empty, full, gathered, zoned, pinned]
}

@Sendable func entrySamples() -> [LogEntry] {
  [EntryKind.noop, .command, .configuration].map {
    LogEntry(
      index: LogIndex(5), term: Term(2), kind: $0, logTimeMilliseconds: 1_700_000_000_000,
      payload: "payload")
  }
}

import KVAPEngine
import KVBase
import KVCPEngine
import KVCommand
import KVLeaderless
import KVLog
import KVNodeContract
import KVNodeCore
import KVRaft
import KVState
import KVWire

extension FuzzTarget {
  /// Payloads of frames.
  static let messages: [FuzzTarget] = [
    lenient(
      "request", samples: requestSamples,
      decode: { bytes throws(WireError) in try Request(decoding: bytes) },
      encode: { $0.encode(into: &$1) }),
    lenient(
      "reply", samples: replySamples,
      decode: { bytes throws(WireError) in try Reply(decoding: bytes) },
      encode: { $0.encode(into: &$1) }),
    lenient(
      "reply of protocol 11", samples: replySamples,
      decode: { bytes throws(WireError) in try Reply(decoding: bytes, .fixed) },
      encode: { $0.encode(into: &$1, .fixed) }),
    lenient(
      "hello", samples: helloSamples,
      decode: { bytes throws(WireError) in try Hello(decoding: bytes) },
      encode: { $0.encode(into: &$1) }),
    lenient(
      "goaway",
      samples: {
        var refusal = Goaway(.rolledBack, "older copy")
        refusal.unconfirmedSender = helloSamples().last
        return [Goaway(.shuttingDown, "shutting down"), refusal]
      },
      decode: { bytes throws(WireError) in try Goaway(decoding: bytes) },
      encode: { $0.encode(into: &$1) }),
    value(
      "peer message", samples: peerSamples,
      decode: { (reader: inout ByteReader) throws(WireError) in
        var envelope: PeerEnvelope?
        return try PeerPayload(from: &reader, after: &envelope)
      },
      encode: {
        var envelope: PeerEnvelope?
        $0.encode(after: &envelope, into: &$1)
      },
      // A replica clamps the limits of a query, and drops redundant purge points.
      isNormalized: {
        guard case .partition(let message) = $0 else { return false }
        return switch message.body {
        case .page, .sum: true
        default: message.expiry != nil
        }
      }),
  ]

  /// Data from disks and from peers' snapshots.
  static let stored: [FuzzTarget] = [
    FuzzTarget(
      name: "snapshot chunk", seeds: snapshotSeeds,
      run: { bytes in
        // Compute a matching checksum, which would otherwise reject every mutation.
        guard bytes.count >= 34 else { return false }
        var writer = ByteWriter()
        writer.append(raw: bytes)
        let seed = bytes.load(UInt64.self, at: 26)
        let digest = unsafe bytes.withUnsafeBytes { unsafe XXH3.hash($0, seed: seed) }
        writer.append(digest)
        return (try? SnapshotFormat.decode(writer.take())) != nil
      }),
    FuzzTarget(
      name: "log record", seeds: logRecordSeeds,
      run: { bytes in
        var reader = ByteReader(bytes)
        return (try? LogRecordCodec.decode(from: &reader)) != nil
      }),
    FuzzTarget(
      name: "log segment header", seeds: segmentHeaderSeeds,
      run: { bytes in
        // Compute a matching checksum, which would otherwise reject every mutation.
        guard bytes.count >= LogFormat.segmentHeaderSize else { return false }
        var writer = ByteWriter()
        writer.append(raw: bytes[0..<LogFormat.segmentHeaderSize - 8])
        writer.append(writer.checksum(from: 0))
        return (try? SegmentHeader(writer.take())) != nil
      }),
    FuzzTarget(
      name: "session", seeds: sessionSeeds,
      run: { (try? SessionFormat.decode($0, client: sampleSession.client)) != nil }),
    FuzzTarget(
      name: "record",
      seeds: {
        var writer = ByteWriter()
        RecordFormat.appendHeader(version: LogIndex(4), to: &writer)
        writer.append(raw: "value")
        return [writer.bytes]
      },
      run: { (try? RecordFormat.decode($0)) != nil }),
  ]
}

// MARK: Samples

@Sendable func requestSamples() -> [Request] {
  let scan = ScanCommand(
    keyspace: .default, from: "a", to: "z", descending: true, keysOnly: true, limit: 10)
  var count = scan
  count.isCounted = true
  var requests = commandSamples().map { command in
    var writer = ByteWriter()
    command.encode(into: &writer)
    return Request(
      .mutate(command, encoded: writer.take()), deadline: .seconds(1), consistency: .quorum,
      epoch: Epoch(3))
  }
  requests += [
    Request(.read(.get(keyspace: .default, key: "key")), after: LogIndex(5)),
    Request(.read(.multiGet(keyspace: .default, keys: ["a", "b"])), maximumAge: .seconds(2)),
    Request(.read(.scan(count)), group: GroupID(2)),
    Request(.read(.scan(scan)), group: GroupID(2)), Request(.map), Request(.status),
    Request(.health), Request(.read(.transaction(transactionSamples()[0]))),
    Request(
      .watch(
        WatchRequest(
          keyspace: .default, range: KeyRange(prefix: "k"),
          cursors: [0, 1].map { .init(PartitionID($0), after: .zero) }, waitMilliseconds: 9))),
    Request(.compact(id: 9)), Request(.read(.history(.default, HistorySamples.requests[3]))),
    Request(.restore(.entry(RestoreEntry(Epoch(2), .rows("page")))), group: GroupID(1)),
    Request(.redis(redisCallSample()), group: GroupID(1)),
    Request(.usage(.load)), Request(.usage(.sizes)),
    Request(.tasks(TaskPoll(SagaQueue(.task, .default, "q"), count: 2, wait: .seconds(3)))),
    Request(.verify, after: LogIndex(7), group: GroupID(1)),
    Request(.backup(BackupRequest(attempt: 9, .hold(GroupID(1))))),
    Request(
      .backup(BackupRequest(attempt: 9, .read(GroupID(1), .ap, from: KeyName(.default, "k"))))),
  ]
  var cut = CutRequest(.read, hold: .scan, reader: 7)
  cut.positions = [0, 3].map { PartitionMark(PartitionID($0), at: LogIndex(9)) }
  cut.countsKeys = true
  var inCut = Request(.read(.scan(scan)), group: GroupID(1))
  inCut.cut = CutRequest.Shared(cut)
  return requests + [inCut]
}

@Sendable private func replySamples() -> [Reply] {
  let receipt = Receipt(
    served: .readIndex, node: NodeID(1), group: GroupID(2), term: Term(3), index: LogIndex(4),
    replicas: 2)
  let record = Record(version: LogIndex(4), value: "value")
  let group = NodeReport.Group(
    group: GroupID(1), role: .leader, term: Term(2), leader: NodeID(1), commit: LogIndex(9),
    applied: LogIndex(8), last: LogIndex(10), base: LogIndex(0), digest: 5)
  let report = NodeReport(
    node: NodeID(1), directoryID: 2, clusterID: 3, epoch: Epoch(4), version: "1.0",
    uptimeMilliseconds: 5, logBytes: 6, stateBytes: 7, clientConnections: 8, groups: [group],
    peers: [.init(node: NodeID(2), link: .connected, sinceMilliseconds: 9)])
  let view = ClusterView(
    map: mapSamples()[1], leaders: [NodeID(1), NodeID(1), NodeID(0)])
  let changes = Change.Kind.allCases.map {
    Change($0, index: LogIndex(4), version: LogIndex(4), keyspace: .default, key: "k", value: "v")
  }
  let stamped = RevisionedRecord(key: "k", value: "v", stamp: .init().written(at: 2, lease: 1))
  var events = WatchProgress(PartitionID(0), .ok, through: LogIndex(4))
  events.events = [RevisionEvent(.put, stamped, previous: stamped)]
  events.revision = 3
  var status = CutStatus(.served)
  status.state = CutState(
    position: LogIndex(4), needs: [PartitionMark(PartitionID(2), at: LogIndex(3))])
  status.later = [status.state]
  status.elapsedMilliseconds = 5
  status.keyCount = 6
  return resultSamples().map { .applied($0, receipt) } + [
    .read(.record(record), receipt), .read(.record(nil), receipt),
    .read(.records([record, nil]), receipt),
    .read(.page([ScannedRecord(key: "key", record: record)], more: true), receipt),
    .pages([GroupPage([ScannedRecord(key: "key", record: record)], more: true, receipt)]),
    .pages([GroupPage([ScannedRecord(found: record)], more: false, receipt, cut: status)]),
    .map(view), .admin(.status(report)), .watch([events]),
    .watch([
      WatchProgress(PartitionID(0), .ok, through: LogIndex(4), leader: NodeID(1), changes: changes),
      WatchProgress(PartitionID(1), .tooOld, through: LogIndex(2)),
    ]),
    .admin(.backup(.replicas(epochs: [Epoch(3), nil]))),
    .admin(.backup(.page(state: "state", rows: "rows", next: KeyName(.default, "k")))),
    .admin(.usage(usageSample())), .admin(.tasks(["a", "bc"])),
    .admin(
      .compaction(CompactionReport(id: 9, hasEnded: true, bytesBefore: 3, problem: "no space"))),
    .admin(
      .health(
        HealthReport(
          node: NodeID(1), groupsWithLeader: 2, groups: 3, isShuttingDown: false, waitsFor: "n2"))),
    .failed(
      Failure(
        .unavailable, .noQuorum, notStarted: true, "no quorum", leader: NodeID(2),
        retryAfter: .seconds(1))),
  ]
}

@Sendable func helloSamples() -> [Hello] {
  let plain = Hello(
    role: .node, clusterID: 1, creationDigest: 2, node: NodeID(3), directoryID: 4,
    isEmptyNode: false, software: "kvnode")
  var withPort = plain
  withPort.redis = RedisAddress(keyspace: "redis", host: "n3", port: 6379)
  return [plain, withPort]
}

@Sendable private func peerSamples() -> [PeerPayload] {
  let bodies: [PeerMessage.Body] = [
    .raft(
      .voteRequest(
        .init(isPreVote: true, lastIndex: LogIndex(7), lastTerm: Term(2), isTransfer: false))),
    .raft(.voteResponse(.init(isPreVote: false, granted: true))),
    .raft(
      .append(
        .init(
          previousIndex: LogIndex(4), previousTerm: Term(2), commit: LogIndex(3), round: 9,
          entries: entrySamples().prefix(1).map { $0 }))),
    .raft(.appendResponse(.init(outcome: .accepted(match: LogIndex(6)), round: 9))),
    .raft(
      .appendResponse(
        .init(
          outcome: .rejected(previousIndex: LogIndex(4), hint: LogIndex(2), hintTerm: Term(1)),
          round: 9))),
    .raft(.heartbeat(.init(commit: LogIndex(6), round: 10))),
    .raft(.heartbeatResponse(.init(round: 10))), .raft(.timeoutNow),
    .snapshot(.offer(transfer: 8, index: LogIndex(100), term: Term(2))),
    .snapshot(.request(transfer: 8, SnapshotPosition(sequence: 1, digest: 5))),
    .snapshot(.chunk(transfer: 8, sequence: 1, isLast: true, bytes: "chunk")),
    .snapshot(.done(transfer: 8, succeeded: false)),
    .retain(after: LogIndex(9), followsSnapshot: true, stateBytes: 7),
  ]
  let from = ReplicaID(node: NodeID(1))
  let to = ReplicaID(node: NodeID(3))
  let purge = PurgePoints(stable: HybridTime(7), wallTime: HybridTime(8))
  let expiry = ExpiryHeader(time: HybridTime(9), isTrusted: true, purge: purge)
  return bodies.map {
    .group(PeerMessage(group: GroupID(2), from: from, to: to, term: Term(3), body: $0))
  }
    + quorumBodies().map {
      .partition(
        APMessage(
          partition: PartitionID(2), from: from, to: to, epoch: Epoch(6),
          stable: HybridTime(milliseconds: 7), clock: HybridTime(milliseconds: 9), body: $0,
          expiry: $0 == .updateAnswer(operation: 1, .stored) ? expiry : nil))
    } + holderBodies().map { .holder(HolderMessage(from: from.node, to: to.node, $0)) }
    + [PeerPayload.port(PortMessage(from: from.node, to: to.node, .cursors, "payload"))]
}

private func holderBodies() -> [HolderMessage.Body] {
  let version = Version(time: HybridTime(8), replica: ReplicaID(node: NodeID(1)))
  let record = APRecord(.lastWriteWins, live: [VersionedValue(version, "value")])
  let write = HeldWrite(
    KeyedRecord(KeyName(.default, "key"), record), in: PartitionID(2), version: version,
    stableTime: .zero)
  return [
    .deliver(write, mayRefuse: true), .delivered(version, .stored),
    .mark(listing: Epoch(3), version.time),
  ]
}

private func quorumBodies() -> [APMessage.Body] {
  let version = Version(time: HybridTime(milliseconds: 8), replica: ReplicaID(node: NodeID(1)))
  let name = KeyName(.default, "key")
  let seen = SeenVersions(version.replica, after: .zero, through: version.time)
  let last = APRecord(.lastWriteWins, live: [VersionedValue(version, "value")])
  let siblings = APRecord(.siblings, live: [VersionedValue(version, "value")], seen: seen)
  return [
    .update(operation: 1, KeyedRecord(name, siblings), stableTime: .zero, isPeriodic: false),
    .updateAnswer(operation: 1, .stored),
    .read(operation: 2, name, .lastWriteWins, known: version),
    .readAnswer(operation: 2, last), .merge(transfer: 3, [KeyedRecord(name, last)]),
    .round(.fence(round: 4, through: version.time)),
    .round(.mark(round: 4, version.time, holders: version.time)),
    .fragment(Fragment.split("fragments", size: 4)[1]),
    .summed(scrub: 5, RangeSums([RangeSum(last: "key", sum: RecordSum())], next: .default)),
  ]
}

@Sendable private func snapshotSeeds() -> [[UInt8]] {
  // The header is u8 version, u8 flags, u32 group, u64 index, u64 term, u32 sequence and u64
  // previous digest. One record follows. The second seed is a last chunk, so it also has the total
  // count.
  [0, 2].map { (flags: UInt8) in
    var writer = ByteWriter()
    writer.append(SnapshotFormat.formatVersion)
    writer.append(flags)
    writer.append(UInt32(2))
    writer.append(UInt64(100))
    writer.append(UInt64(3))
    writer.append(UInt32(1))
    writer.append(UInt64(77))
    writer.append(UInt32(1))
    writer.append(short: "suffix")
    writer.append(sized: "value")
    if flags == 2 { writer.append(UInt64(1)) }
    return writer.bytes
  }
}

@Sendable private func logRecordSeeds() -> [[UInt8]] {
  let configuration = GroupConfiguration(voters: [ReplicaID(rawValue: 1)])
  let records: [LogRecord] = [
    .entries(GroupID(2), entrySamples()),
    .hardState(GroupID(2), HardState(term: Term(3), vote: ReplicaID(rawValue: 1))),
    .reset(
      GroupID(2), generation: Generation(1), index: LogIndex(5), term: Term(2),
      configuration: configuration),
    .removed(GroupID(2)), .data(.ap, PartitionID(3), "value"),
  ]
  var seeds = records.map {
    var writer = ByteWriter()
    LogRecordCodec.encode($0, salt: 9, into: &writer)
    return writer.bytes
  }
  let log = RecoveredLog(
    hardState: HardState(term: Term(3)), generation: Generation(1), baseIndex: LogIndex(5),
    baseTerm: Term(2), lastIndex: LogIndex(7),
    termRuns: [TermRun(term: Term(2), firstIndex: LogIndex(6))],
    configurations: [IndexedConfiguration(index: LogIndex(5), configuration: configuration)])
  var writer = ByteWriter()
  LogRecordCodec.encode(group: GroupID(2), log, neededFrom: LogPosition(77), into: &writer)
  seeds.append(writer.bytes)
  writer.removeAll()
  LogRecordCodec.encode(
    partition: RecoveredPartition(
      partition: PartitionID(3), releasedBefore: LogPosition(66), neededFrom: nil), into: &writer)
  seeds.append(writer.bytes)
  return seeds
}

@Sendable private func segmentHeaderSeeds() -> [[UInt8]] {
  var writer = ByteWriter()
  SegmentHeader(
    identity: LogIdentity(node: NodeID(1), creationDigest: 2), sequence: 3, salt: 4,
    begin: LogPosition(5000), firstNeeded: 2
  ).encode(into: &writer)
  return [writer.bytes]
}

@Sendable private func sessionSeeds() -> [[UInt8]] {
  let fingerprint: UInt64 = 0xF1
  var writer = ByteWriter()
  writer.append(SessionFormat.formatVersion)
  writer.append(UInt64(3))
  writer.append(LogIndex(9).rawValue)
  writer.append(UInt32(resultSamples().count))
  for (offset, result) in resultSamples().enumerated() {
    writer.append(UInt64(offset) + 3)
    writer.append(fingerprint)
    result.encode(into: &writer)
  }
  return [writer.bytes]
}

private func redisCallSample() -> RedisCall {
  let commands: [[Bytes]] = [
    ["rpush", "k", "a", "b"], ["lrange", "k", "0", "-1"], ["zadd", "kz", "1", "m"],
    ["zpopmin", "kz", "2"], ["setbit", "kb", "9", "1"], ["xadd", "ks", "*", "f", "v"],
  ]
  var call = RedisCall(.pipeline, commands)
  call.stamp = sampleSession
  return call
}

private func usageSample() -> UsageReport {
  var report = UsageReport()
  var load = UsageReport.Load(.default, PartitionID(1))
  load.key = "key"
  report.load = [load]
  report.partitions = [PartitionID(1)]
  report.sizes = [UsageReport.Size(.default, keys: 2, bytes: 9)]
  return report
}

import KVBase
import KVCommand

/// One value of every kind, with its bytes in hexadecimal. These bytes define the format. Changing
/// them makes the logs and data of earlier builds unreadable.
enum Samples {
  static let session = SessionStamp(
    client: ClientID(createdMilliseconds: 0x0102_0304, random: 0xA1B2), sequence: 7,
    lowestUnacknowledged: 5)
  /// Version, kind and session of a command of `kind`.
  static func head(_ kind: String) -> String {
    "01" + kind + "0000000001020304" + "000000000000a1b2" + "0000000000000007"
      + "0000000000000005"
  }

  private static let mark = PartitionMark(PartitionID(3), at: LogIndex(9))
  private static let get = Transaction(then: [.get("k")])
  private static let getBytes = "0000000100000000000000010100016b00000000"

  private static func step(_ step: TwoPhaseMessage.Step, ends: [RunEnd] = [], _ fields: String...)
    -> (body: CommandBody, bytes: String)
  {
    let run = RunID(coordinator: PartitionID(2), number: LogIndex(7))
    let prefix = [head("85"), "0002", "0000000000000007", "00000001"]
    var message = TwoPhaseMessage(run, in: .default, step)
    message.ends = ends
    return (.twoPhase(message), (prefix + fields).joined())
  }

  static let bodies: [(body: CommandBody, bytes: String)] = [
    (
      .mutate(keyspace: KeyspaceID(9), key: "key", .put(value: "value")),
      head("01") + "00000009" + "0003" + "6b6579" + "00" + "00000005" + "76616c7565"
    ),
    (
      .mutate(keyspace: .default, key: "k", .put(value: Bytes(), condition: .ifAbsent)),
      head("01") + "00000001" + "0001" + "6b" + "01" + "00000000"
    ),
    (
      .mutate(keyspace: .default, key: "k", .put(value: "v", condition: .ifPresent)),
      head("01") + "00000001" + "0001" + "6b" + "02" + "00000001" + "76"
    ),
    (
      .mutate(keyspace: .default, key: "k", .put(value: "v", condition: .ifVersion(LogIndex(258)))),
      head("01") + "00000001" + "0001" + "6b" + "03" + "0000000000000102" + "00000001" + "76"
    ),
    (
      .mutate(keyspace: .default, key: "k", .put(value: "v", condition: .ifValue("old"))),
      head("01") + "00000001" + "0001" + "6b" + "04" + "00000003" + "6f6c64" + "00000001" + "76"
    ),
    (
      .mutate(keyspace: KeyspaceID(2), key: "k", .delete(condition: .ifVersion(LogIndex(3)))),
      head("02") + "00000002" + "0001" + "6b" + "03" + "0000000000000003"
    ),
    (
      .mutate(keyspace: KeyspaceID(2), key: "n", .add(delta: -2, minimum: 0, maximum: .max)),
      head("03") + "00000002" + "0001" + "6e" + "fffffffffffffffe" + "0000000000000000"
        + "7fffffffffffffff"
    ),
    (
      .mutate(keyspace: KeyspaceID(2), key: "k", .append(suffix: "tail")),
      head("04") + "00000002" + "0001" + "6b" + "00000004" + "7461696c"
    ),
    (.dropKeyspaceRecords(KeyspaceID(4)), head("10") + "00000004"),
    (.expireSessions(createdThroughMilliseconds: 77), head("11") + "000000000000004d"),
    (.endSession, head("12")),
    (.digestState, head("15")),
    (
      .quarantine(
        StateComparison(
          group: GroupID(2), index: LogIndex(9),
          replicas: [.init(ReplicaID(rawValue: 3), isVoter: true, digest: 7)])),
      head("8c") + "00000002" + "0000000000000009" + "00000001" + "0000000000000003" + "0101"
        + "0000000000000007"
    ),
    (.backupHold(attempt: 9), head("16") + "0000000000000009"),
    (.backupRelease(attempt: 9), head("17") + "0000000000000009"),
    (.restore(RestoreEntry(Epoch(2), .lock)), head("18") + "0000000000000002" + "06"),
    (
      .meta(.createKeyspace(name: "cart", mode: .ap)),
      head("20") + "0004" + "63617274" + "02" + "010200"
    ),
    (
      .transaction(Transaction(then: [.get("k")])),
      head("19") + "00000001" + "00000000" + "00000001" + "01" + "0001" + "6b" + "00000000"
    ),
    (
      .begin(TransactionPlan(get, partitions: 2) { _ in nil }),
      [head("84"), "00", getBytes, "00000002", "0000", "0001", "ffff"].joined()
    ),
    step(.prepare(get, isReadOnly: true), "01", getBytes, "01"),
    step(
      .finish(RunCommit(succeeded: false, writers: [mark])), "02", "0100", "00000001",
      "00030000000000000009"),
    step(.decide(.busy, nil), "03", "22", "00"),
    step(
      .decide(.busy, nil), ends: [RunEnd(LogIndex(5), result: .done)], "0a", "00000001",
      "0000000000000005", "0b", "03", "22", "00"),
    step(.end(.done), "04", "0b"),
    step(.inquiry(mark.partition), "05", "0003"),
    step(
      .vote(mark, PartVote(version: LogIndex(8), holds: true, then: .done, otherwise: .busy)), "06",
      "00030000000000000009", "0000000000000008", "01", "0b", "22"),
    step(.refused(mark.partition, .keyspaceDropped), "07", "0003", "07"),
    step(.declined(mark.partition, reply: "k"), "08", "0003", "00000001", "6b"),
    step(.finished(mark, version: LogIndex(8)), "09", "00030000000000000009", "0000000000000008"),
    (.expireDue, head("1a")),
    (.sweep(records: 4), head("89") + "0004"),
    (.raiseVersions(above: 0x0102), head("1c") + "0000000000000102"),
    (.expireDueWithHistory(mebibytes: 3), head("82") + "03"),
    (
      .openHistory(KeyspaceID(2), HistorySettings(retentionSeconds: 60, firstRevision: 7)),
      head("80") + "000000020000003c0000000000000007"
    ),
    (.stage(StagedPart(number: 2, payload: "p")), head("86") + "00000002" + "00000001" + "70"),
    (.raiseRevisions(copiedAt: 0x0102), head("81") + "0000000000000102"),
    (
      .redis(RedisEntry(keyspace: KeyspaceID(2))),
      head("83") + "00000002" + "0000" + "0000000000000003"
        + String(repeating: "00000000", count: 4)
    ),
    (.expire(KeyspaceID(2), keys: ["k"]), head("1b") + "00000002" + "00000001" + "0001" + "6b"),
    (.meta(.createPinnedKeyspace(name: "cart")), head("34") + "0004" + "63617274"),
    (.meta(.dropKeyspace(name: "cart")), head("21") + "0004" + "63617274"),
    (
      .meta(
        .registerMember(
          MemberRecord(node: NodeID(3), directoryID: 0xBEEF, address: "h:1", zone: "z"))),
      head("22") + "00000003" + "000000000000beef" + "0003" + "683a31" + "0001" + "7a"
        + "00000000" + "00" + "00"
    ),
    (
      .meta(.replaceMember(NodeID(3), directoryID: 0xBEEF)),
      head("27") + "00000003" + "000000000000beef"
    ),
    (
      .meta(.advanceMove(GroupID(2), number: 7, to: .joint)),
      head("2b") + "00000002" + "00000007" + "02"
    ),
    (.meta(.drainMember(NodeID(3))), head("2c") + "00000003"),
    (.meta(.undrainMember(NodeID(3))), head("2d") + "00000003"),
    (
      .meta(.preferLeaders([LeaderChoice(GroupID(2), NodeID(3))])),
      head("2e") + "00000001" + "00000002" + "00000003"
    ),
    (.meta(.pauseMoves(true)), head("2f") + "01"),
    (.meta(.limitMoves(atOnce: 2, bytesPerSecond: 258)), head("30") + "0002" + "0000000000000102"),
    (.meta(.abortMoves), head("31")),
    (.meta(.setDefaultLevel(name: "ks", .all)), head("36") + "0002" + "6b73" + "03"),
    (.meta(.setReplication(5)), head("37") + "05"),
    (.meta(.recordBackup), head("38")),
    (.meta(.gatherLeaders(NodeID(3))), head("3b") + "00000003"),
    (.meta(.gatherLeadersInZone("a", [])), head("3c") + "000161" + "00000000"),
    (.meta(.setZone(NodeID(3), "a")), head("3d") + "00000003" + "000161"),
    (.meta(.abortMove(GroupID(2), number: 7)), head("32") + "00000002" + "00000007"),
    (.meta(.bootstrap(map.state)), head("24") + map.bytes),
  ]

  static let descriptor = KeyspaceDescriptor(id: KeyspaceID(6), name: "ks", mode: .cp)

  static let results: [(result: CommandResult, bytes: String)] = [
    (.written(version: LogIndex(9)), "010000000000000009"),
    (.deleted(existed: true, version: LogIndex(9)), "02010000000000000009"),
    (.added(value: -1, version: LogIndex(9)), "03ffffffffffffffff0000000000000009"),
    (.conditionFailed(current: LogIndex(8)), "040000000000000008"),
    (.outOfBounds(current: 5), "050000000000000005"),
    (.notAnInteger, "06"),
    (.keyspaceDropped, "07"),
    (.sessionExpired(renewAt: 258), "080000000000000102"),
    (.sequenceTooLow, "09"),
    (.tooManyUnacknowledged, "0a"),
    (.done, "0b"),
    (.busy, "22"),
    (.keyspace(descriptor), "0c0000000600026b7301"),
    (.keyspaceExists(descriptor), "0d0000000600026b7301"),
    (.noSuchKeyspace, "0e"),
    (.tooManyKeyspaces, "0f"),
    (.invalidName, "10"),
    (.directoryIDConflict(recorded: 1), "110000000000000001"),
    (.appended(length: 258, version: LogIndex(9)), "12000001020000000000000009"),
    (.valueTooLong(current: 258), "1300000102"),
    (.createdAhead(renewAt: 258), "140000000000000102"),
    (.sequenceReused, "15"),
    (.restoreRefused(.notEmpty), "1b02"),
  ]

  static var map: (state: ClusterMap, bytes: String) {
    let meta = ReplicaSet(
      epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))],
      learners: [ReplicaID(node: NodeID(2), ordinal: 3)])
    var partition = ReplicaSet(epoch: Epoch(4), voters: [ReplicaID(node: NodeID(2))])
    var move = ReplicaMove(
      number: 9, voters: [ReplicaID(node: NodeID(1))], learners: [],
      leaving: [ReplicaID(node: NodeID(2), ordinal: 5)])
    move.stage = .joint
    move.epoch = Epoch(5)
    partition.move = move
    var lost = MemberRecord(node: NodeID(1), directoryID: 7, address: "a")
    lost.declareDiskLost(firstMove: 8)
    lost.directoryID = 2
    var state = ClusterMap(
      forming: 0xC1,
      members: [
        lost,
        MemberRecord(node: NodeID(2), directoryID: 0, address: "b", zone: "z"),
      ], replicaSets: [meta, partition], defaultMode: .cp)
    _ = state.apply(.pauseMoves(true))
    _ = state.apply(.limitMoves(atOnce: 2, bytesPerSecond: 258))
    _ = state.apply(.preferLeaders([LeaderChoice(GroupID(1), NodeID(2))]))
    state.epoch = Epoch(5)
    state.nextKeyspace = KeyspaceID(4)
    state.keyspaces.append(KeyspaceDescriptor(id: KeyspaceID(3), name: "b", mode: .ap))
    state.dropped = [KeyspaceID(2)]
    return (
      state,
      "05" + "0000000000000005" + "00000000000000c1"
        // Members.
        + "00000002" + "00000001" + "0000000000000002" + "0001" + "61" + "0000"
        + "00000008" + "01" + "0000000000000007" + "00" + "00000002" + "0000000000000000"
        + "0001" + "62" + "0001" + "7a" + "00000000" + "00" + "00"
        // Replica sets.
        + "00000002" + "0000000000000001" + "00000001" + "0000000000000001" + "00000001"
        + "0000000300000002" + "00" + "0000000000000004" + "00000001" + "0000000000000002"
        + "00000000" + "01" + "00000009" + "00000001" + "0000000000000001" + "00000000"
        + "00000001" + "0000000500000002" + "02" + "0000000000000005"
        // The replication factor, the last move, and no ap keyspace at bootstrap.
        + "03" + "00000000" + "00"
        // Keyspaces: the next ID, the existing ones, and the dropped ones.
        + "00000004" + "00000002" + "00000001" + "0007" + "64656661756c74" + "01" + "00000003"
        + "0001" + "62" + "02" + "010200" + "00000001" + "00000002" + "00000002"
        // The move policy and the preferred leaders.
        + "01" + "0002" + "0000000000000102" + "00000001" + "00000001" + "00000002" + "00000000"
    )
  }
}

func bytes(_ write: (inout ByteWriter) -> Void) -> Bytes {
  var writer = ByteWriter()
  write(&writer)
  return writer.take()
}

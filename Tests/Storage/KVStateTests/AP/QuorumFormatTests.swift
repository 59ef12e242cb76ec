import KVBase
import KVLeaderless
import KVState
import Testing

/// The rows of an ap replica. Changing any of them makes the data of earlier builds unreadable.
@Suite struct QuorumFormatTests {
  private static let partition = PartitionID(0x0101)
  private static let prefix = "61" + "00000102" + "00000001"

  /// Reads the applied rows directly from the store.
  @Test func applyWritesTheDocumentedRows() throws {
    let states = APStates(store: MemoryState())
    let replica = ReplicaID(rawValue: 0x22)
    func version(_ time: UInt64) -> Version { Version(time: HybridTime(time), replica: replica) }
    let value = VersionedValue(version(0x31), "v", expiry: HybridTime(0x99))
    let sibling = VersionedValue(version(0x33), "s")
    let entries: [APEntry] = [
      .ceiling(HybridTime(0x50)), .fence(HybridTime(0x20)), .commit(HybridTime(0x10)),
      .dropKeyspace(KeyspaceID(6)),
      .update(
        KeyedRecord(KeyName(KeyspaceID(5), "k"), APRecord(.lastWriteWins, live: [value])),
        stableTime: .zero, hints: [ReplicaID(rawValue: 0x23)]),
      .update(
        KeyedRecord(
          KeyName(KeyspaceID(5), "d"),
          APRecord(.lastWriteWins, live: [VersionedValue(version(0x32), nil)])),
        stableTime: .zero, hints: []),
      .update(
        KeyedRecord(
          KeyName(KeyspaceID(8), "s"),
          APRecord(
            .siblings, live: [sibling],
            seen: SeenVersions(replica, after: HybridTime(0x30), through: HybridTime(0x33)))),
        stableTime: .zero, hints: []),
    ]
    let batch = APEntries(sequence: 1, entries: entries)
    let request = APApplyRequest(partition: Self.partition, batches: [batch], end: .zero)
    _ = try states.apply([request], tier: .memory)
    let rows = try states.store.makeView().all()
    let zero = "0000000000000000"
    func long(_ byte: String) -> String { "00000000000000" + byte }
    #expect(
      rows.map { $0.key.hexadecimal + " " + $0.value.hexadecimal } == [
        Self.prefix + "0101 " + "01" + long("01") + "00000000" + long("10") + long("20")
          + long("50") + long("33") + zero + "00000001" + "00000005" + long("01"),
        Self.prefix + "0103 " + "02" + "00000001" + "00000006" + "00000006",
        Self.prefix + "03" + "00000005" + "64 " + "11" + "01" + long("32") + long("22") + zero,
        Self.prefix + "03" + "00000005" + "6b " + "11" + "00" + long("31") + long("22")
          + long("99") + "76",
        Self.prefix + "03" + "00000008" + "73 " + "12" + "00000001" + long("33") + long("22")
          + zero + "00000001" + "73" + "00000001" + long("22") + "00000001" + long("30")
          + long("33"),
        Self.prefix + "04" + long("23") + " " + "01" + long("31"),
        Self.prefix + "04" + long("23") + "00000005" + "6b " + "01" + "0000001c",
        Self.prefix + "05" + "00000005" + long("32") + "64 " + "01" + "01",
        Self.prefix + "05" + "00000005" + long("99") + "6b " + "01" + "00",
      ])
  }

  @Test func rangesHoldTheirRowsAndNoOthers() {
    let key = StateKey(Self.partition)
    let replica = ReplicaID(rawValue: 0xFF)
    let hints = key.hints(of: replica)
    #expect(hints.from <= key.hint(replica, KeyspaceID(.max), Bytes([0xFF, 0xFF])))
    #expect(key.hint(replica, KeyspaceID(.max), Bytes([0xFF, 0xFF])) < hints.to)
    #expect(key.hints(for: ReplicaID(rawValue: 0x100)) >= hints.to)
    #expect(key.hints(of: ReplicaID(rawValue: .max)).to <= key.start(of: .due))
    let due = key.due(KeyspaceID(.max))
    #expect(due.from <= key.due(KeyspaceID(.max), HybridTime(.max), Bytes([0xFF])))
    #expect(key.due(KeyspaceID(.max), HybridTime(.max), Bytes([0xFF])) < due.to)
    #expect(due.to <= key.end)
  }
}

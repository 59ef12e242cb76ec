internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVSaga
internal import KVState

/// The saga state of one recovered partition, decoded from the rows that `SagaTable` stores.
struct SagaInventory: Sendable {
  struct Step: Hashable, Sendable {
    var run: SagaRun
    var number: Int
  }

  /// The first byte of a key in the keyspace `sagaState`.
  private enum Kind: UInt8 {
    case key = 1
    case step = 2
    case watermark = 3
  }

  /// The partition's version at its last entry. Zero if it has no survivor.
  var lastVersion = LogIndex.zero
  /// The sagas that the partition coordinates, with the versions of their rows.
  var sagas: [(record: SagaRecord, version: LogIndex)] = []
  /// Keys with write intents or reservations. `row` is the key of the row that stores them.
  var keys: [(row: Bytes, version: LogIndex, name: KeyName, state: SagaKey)] = []
  var steps: [Step: (row: Bytes, state: SagaRow)] = [:]
  var watermarks = SagaWatermarks()
  var watermarkRows: [Bytes] = []
  /// The highest log index of each coordinator that the rows mention.
  var mentioned: [GroupID: LogIndex] = [:]

  var highestMentioned: LogIndex { mentioned.values.max() ?? .zero }

  private mutating func mention(_ index: LogIndex, of coordinator: GroupID) {
    mentioned[coordinator] = max(mentioned[coordinator] ?? .zero, index)
  }

  /// Adds a row of the keyspace `sagas`, `parkedSagas` or `sagaState`.
  mutating func add(_ row: BackupPage.Row) throws(WireError) {
    let stored = try RecordFormat.decode(row.value)
    guard row.keyspace == .sagaState else {
      return sagas.append((try SagaRecord(decoding: stored.value), stored.version))
    }
    var name = ByteReader(row.key)
    var value = ByteReader(stored.value)
    switch Kind(rawValue: try name.read(UInt8.self)) {
    case .key:
      let keyspace = KeyspaceID(try name.read(UInt32.self))
      let target = KeyName(keyspace, name.readRest())
      keys.append((row.key, stored.version, target, try SagaKey(from: &value)))
    case .step:
      let step = Step(run: try SagaRun(from: &name), number: Int(try name.read(UInt8.self)))
      steps[step] = (row.key, try SagaRow(from: &value))
      mention(step.run.index, of: step.run.coordinator)
    case .watermark:
      let coordinator = GroupID(try name.read(UInt32.self))
      _ = watermarks.note(try SagaWatermark(from: &value), of: coordinator)
      watermarkRows.append(row.key)
      // A watermark starts with the last index that it covers.
      mention(LogIndex(stored.value.load(UInt64.self, at: 0)), of: coordinator)
    case nil: break
    }
  }
}

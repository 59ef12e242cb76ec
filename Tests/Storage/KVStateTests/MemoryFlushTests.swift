import KVBase
import KVCommand
import KVState
import Testing

/// A flush of the in-memory store covers only the writes before it, as a real one does.
@Suite struct MemoryFlushTests {
  private func write(_ key: String, to store: MemoryState) throws {
    var batch = MemoryBatch()
    batch.put(key: Bytes(key), header: Bytes(), value: Bytes(key))
    try store.write(&batch)
  }

  private func found(_ key: String, in store: MemoryState) throws -> Bool {
    try store.get(Bytes(key), tier: .persisted) != .absent
  }

  /// A write is lost in a crash until a flush has covered it.
  @Test func aFlushCoversOnlyEarlierWrites() throws {
    let store = MemoryState()
    try write("a", to: store)
    #expect(store.unflushedBatches == 1)
    #expect(try !found("a", in: store))
    let crashed = store.crash(keeping: 0)
    #expect(try !found("a", in: crashed))
    try store.flush()
    try write("b", to: store)
    #expect(store.unflushedBatches == 1)
    #expect(try found("a", in: store) && !found("b", in: store))
    let later = store.crash(keeping: 0)
    #expect(try found("a", in: later) && !found("b", in: later))
    try store.flush()
    #expect(try found("b", in: store.crash(keeping: 0)))
  }

  /// A flush may miss entries that are applied while it runs, so the log must keep them.
  @Test func aFlushReportsOnlyEntriesAppliedBeforeItStarted() throws {
    let group = GroupID(1)
    let store = BusyState()
    let machines = StateMachines(store: store)
    try machines.createGroup(group)
    var log = StateTestLog(group)
    func append() throws {
      let before = log.lastIndex
      _ = log.append(
        .command,
        encoded(
          Command(
            session: .none,
            body: .mutate(keyspace: .default, key: "k", .put(value: Bytes("\(before)"))))))
      _ = try machines.apply([log.request(after: before, generation: firstGeneration)])
    }
    try append()
    let first = log.lastIndex
    store.duringFlush = append
    let flushed = try machines.flush()
    #expect(log.lastIndex > first && flushed.map(\.index) == [first])
  }
}

/// A store that runs an action in the middle of a flush.
private final class BusyState: StateStore {
  private let state = MemoryState()
  var duringFlush: (() throws -> Void)?

  func get(_ key: Bytes, tier: ReadTier) throws(StorageError) -> StateLookup {
    try state.get(key, tier: tier)
  }
  func write(_ batch: inout MemoryBatch) throws(StorageError) { try state.write(&batch) }
  func mayContain(from: Bytes, to: Bytes, tier: ReadTier) throws(StorageError) -> Bool {
    try state.mayContain(from: from, to: to, tier: tier)
  }
  func makeView() throws(StorageError) -> MemoryStateView { try state.makeView() }
  func makeLoader() -> MemoryLoader { state.makeLoader() }
  func flush() throws(StorageError) {
    try? duringFlush?()
    try state.flush()
  }
  var isUnderPressure: Bool { state.isUnderPressure }
  func approximateBytes(from: Bytes, to: Bytes) -> Int {
    state.approximateBytes(from: from, to: to)
  }
}

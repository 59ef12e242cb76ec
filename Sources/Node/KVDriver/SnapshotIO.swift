internal import KVBase
internal import KVNodeContract
internal import KVNodeCore
internal import KVState

/// Reads snapshots for other nodes and installs snapshots received from them.
final class SnapshotIO<IO: WorkerIO> {
  private let runner: CoreRunner<IO>
  private let machines: StateMachines<IO.Store>
  private let gate: WriteGate<IO.Store>
  private let save: SaveRows?
  private var readers: [TransferID: SnapshotReader<IO.Store.View>] = [:]
  /// Snapshots that are installed but not yet activated.
  private var prepared: [GroupID: PreparedGeneration] = [:]
  /// The transfers whose groups must finish a large write first. The core limits their number.
  private var delayed: [(transfer: TransferID, group: GroupID)] = []

  init(
    _ runner: CoreRunner<IO>, _ machines: StateMachines<IO.Store>, _ gate: WriteGate<IO.Store>,
    _ save: SaveRows?
  ) {
    self.save = save
    self.runner = runner
    self.machines = machines
    self.gate = gate
  }

  func execute(_ operation: NodeOutputs.Snapshot) throws(StorageError) {
    switch operation {
    case .open(let transfer, let group): open(transfer, group)
    case .read(let transfer, let cursor, let maxBytes):
      guard let reader = readers[transfer] else { return }
      runner.inBackground(.snapshot) { () throws(StorageError) in
        try reader.chunk(at: cursor, maxBytes: maxBytes)
      } then: { [runner] chunk in
        runner.step(.snapshot(transfer, .chunk(chunk.bytes, next: chunk.next)))
      }
    case .close(let transfer):
      readers[transfer] = nil
      delayed.removeAll { $0.transfer == transfer }
    case .beginInstall(let transfer, let group, let generation):
      discardLoader(of: group)
      try machines.beginInstall(group, generation: generation)
      runner.step(.snapshot(transfer, .stepDone(problem: nil)))
    case .installChunk(let transfer, let group, let generation, let bytes):
      try install(bytes, transfer, group, generation)
    case .finishInstall(let transfer, let group, let generation):
      try finishInstall(transfer, group, generation)
    case .activate(let group, let generation):
      guard let prepared = prepared.removeValue(forKey: group), prepared.generation == generation
      else {
        throw .misuse(
          "can't switch \(group) to a received snapshot (state generation \(generation)): "
            + "the snapshot is not installed")
      }
      try machines.activate(prepared)
    case .discardState(let group): try machines.discardState(of: group)
    case .saveRows(let transfer, let group, let cursor): saveRows(transfer, group, from: cursor)
    case .abandonInstall(let group, let generation):
      discardLoader(of: group)
      if prepared[group]?.generation == generation { prepared[group] = nil }
      try machines.abandonInstall(group, generation: generation)
    }
    try runner.io.didExecute(operation)
  }

  /// Discards the group's unfinished snapshot installation. A background job deletes its file, so
  /// that the event loop does not block.
  func discardLoader(of group: GroupID) {
    guard let loader = machines.loader(of: group) else { return }
    runner.inBackground(.snapshot, loader.discard) { _ in }
  }

  /// Releases the views of the store that outgoing snapshots hold.
  func closeAll() { readers.removeAll() }

  func openDelayed() {
    guard !delayed.isEmpty else { return }
    for next in exchange(&delayed, with: []) {
      if machines.isInSteps(next.group) {
        delayed.append(next)
      } else {
        open(next.transfer, next.group)
      }
    }
  }

  private func open(_ transfer: TransferID, _ group: GroupID) {
    runner.inBackground(.snapshot) { [machines] () throws(StorageError) in
      try machines.beginSnapshot(group)
    } then: { [self] reader in
      guard let reader else {
        // If the group was removed in the meantime, its transfers were cancelled with it.
        if machines.status(of: group) != nil { delayed.append((transfer, group)) }
        return
      }
      readers[transfer] = reader
      runner.step(.snapshot(transfer, .opened(reader.status)))
    }
  }

  /// The file is only for inspection, so a failure to write it does not stop the node.
  private func saveRows(_ transfer: TransferID, _ group: GroupID, from cursor: Bytes) {
    runner.inBackground(.snapshot) {
      [machines, save] () throws(StorageError) -> SnapshotStep in
      if cursor.isEmpty { try machines.store.flush() }
      let rows = try machines.quarantinedRows(
        of: group, from: cursor, maxBytes: DriverLimits.savedRowBytes)
      do throws(StorageError) {
        try save?(rows.lines, group, cursor.isEmpty)
      } catch {
        return .stepDone(problem: "\(error)")
      }
      return rows.next.map(SnapshotStep.rowsSaved) ?? .stepDone(problem: nil)
    } then: { [runner] step in
      runner.step(.snapshot(transfer, step))
    }
  }

  private func install(
    _ chunk: Bytes, _ transfer: TransferID, _ group: GroupID, _ generation: Generation
  ) throws(StorageError) {
    let rows: PendingRows<IO.Store.Loader>?
    do throws(StorageError) {
      rows = try machines.acceptChunk(group, generation: generation, chunk: chunk)
    } catch .damaged(let problem) {
      // The chunk is corrupt but the store is intact, so reject the chunk and keep running.
      runner.io.didRejectSnapshot(of: group, problem)
      return runner.step(.snapshot(transfer, .stepDone(problem: problem)))
    }
    guard let rows else { return runner.step(.snapshot(transfer, .stepDone(problem: nil))) }
    runner.inBackground(.snapshot, rows.write) { [runner] in
      runner.step(.snapshot(transfer, .stepDone(problem: nil)))
    }
  }

  private func finishInstall(
    _ transfer: TransferID, _ group: GroupID, _ generation: Generation
  ) throws(StorageError) {
    let status: GroupStatus
    do throws(StorageError) {
      status = try machines.sealInstall(group, generation: generation)
    } catch .damaged(let problem) {
      runner.io.didRejectSnapshot(of: group, problem)
      return runner.step(.snapshot(transfer, .installed(nil)))
    }
    let loader = machines.loader(of: group)
    // Also load the installed state in the background, so that the event loop does not have to read
    // from disk when it switches to the snapshot.
    runner.inBackground(.snapshot) { [machines] () throws(StorageError) in
      try loader?.ingest()
      if !DriverFault.installBeforeDurable.isPlanted { try machines.store.flush() }
      return try machines.prepareActivation(group, generation: generation)
    } then: { [self] (state) throws(StorageError) in
      try gate.run { [self] () throws(StorageError) in
        guard let state, machines.loader(of: group) === loader else {
          // The replica was removed in the meantime. The snapshot's data may have reached the store
          // after that removal, so delete it.
          return try machines.abandonInstall(group, generation: generation)
        }
        prepared[group] = state
        runner.step(.snapshot(transfer, .installed(status)))
      }
    }
  }
}

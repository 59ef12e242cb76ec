internal import KVBase
internal import KVNodeCore
internal import KVRocks
internal import KVState

/// Reads snapshots for other nodes and installs snapshots received from them.
extension Worker {
  func snapshot(_ operation: NodeOutputs.Snapshot) {
    switch operation {
    case .open(let transfer, let group):
      let machines = machines
      inBackground(threads.snapshots) { () throws(StorageError) in
        try machines.value.beginSnapshot(group).map { Unchecked($0) }
      } then: { worker, reader in
        // There is no reader if the group was removed in the meantime. Its transfers were cancelled
        // with it.
        guard let reader else { return }
        worker.snapshotReaders[transfer] = reader
        worker.step(.snapshot(transfer, .opened(reader.value.status)))
      }
    case .read(let transfer, let cursor, let maxBytes):
      guard let reader = snapshotReaders[transfer] else { return }
      inBackground(threads.snapshots) { () throws(StorageError) in
        try reader.value.chunk(at: cursor, maxBytes: maxBytes)
      } then: { worker, chunk in
        worker.step(.snapshot(transfer, .chunk(chunk.bytes, next: chunk.next)))
      }
    case .close(let transfer): snapshotReaders[transfer] = nil
    case .beginInstall(let transfer, let group, let generation):
      discardLoader(of: group)
      orStop { () throws(StorageError) in
        try machines.value.beginInstall(group, generation: generation)
        step(.snapshot(transfer, .stepDone(problem: nil)))
      }
    case .installChunk(let transfer, let group, let generation, let bytes):
      install(bytes, transfer, group, generation)
    case .finishInstall(let transfer, let group, let generation):
      finishInstall(transfer, group, generation)
    case .activate(let group, let generation):
      orStop { () throws(StorageError) in
        guard let prepared = prepared.removeValue(forKey: group),
          prepared.generation == generation
        else {
          throw .misuse(
            "can't switch \(group) to a received snapshot (state generation \(generation)): "
              + "the snapshot is not installed")
        }
        try machines.value.activate(prepared)
      }
    case .abandonInstall(let group, let generation):
      discardLoader(of: group)
      if prepared[group]?.generation == generation { prepared[group] = nil }
      orStop { () throws(StorageError) in
        try machines.value.abandonInstall(group, generation: generation)
      }
    }
  }

  /// Discards the group's unfinished snapshot installation. Its file is deleted on the snapshot
  /// thread, so that the event loop does not block.
  func discardLoader(of group: GroupID) {
    guard let loader = machines.value.loader(of: group).map({ Unchecked($0) }) else { return }
    threads.snapshots.run { loader.value.discard() }
  }

  private func install(
    _ chunk: Bytes, _ transfer: TransferID, _ group: GroupID, _ generation: Generation
  ) {
    orStop { () throws(StorageError) in
      let pending: PendingRows<RocksLoader>?
      do throws(StorageError) {
        pending = try machines.value.acceptChunk(group, generation: generation, chunk: chunk)
      } catch .damaged(let problem) {
        // The chunk is corrupt but the store is intact, so reject the chunk and keep the node
        // running.
        return step(.snapshot(transfer, .stepDone(problem: problem)))
      }
      guard let rows = pending.map({ Unchecked($0) }) else {
        return step(.snapshot(transfer, .stepDone(problem: nil)))
      }
      inBackground(threads.snapshots) { () throws(StorageError) in
        try rows.value.write()
      } then: { worker, _ in
        worker.step(.snapshot(transfer, .stepDone(problem: nil)))
      }
    }
  }

  private func finishInstall(
    _ transfer: TransferID, _ group: GroupID, _ generation: Generation
  ) {
    orStop { () throws(StorageError) in
      let status: GroupStatus
      do throws(StorageError) {
        status = try machines.value.sealInstall(group, generation: generation)
      } catch .damaged {
        return step(.snapshot(transfer, .installed(nil)))
      }
      let machines = machines
      let loader = Unchecked(machines.value.loader(of: group))
      // Also load the installed state on the background thread, so that the event loop does not
      // have to read from disk when it switches to the snapshot.
      inBackground(threads.snapshots) { () throws(StorageError) in
        try loader.value?.ingest()
        try machines.value.store.flush()
        return try machines.value.prepareActivation(group, generation: generation)
      } then: { worker, prepared in
        guard let prepared, machines.value.loader(of: group) === loader.value else {
          // The replica was removed in the meantime. The snapshot's data may have reached the store
          // after that removal, so delete it.
          return worker.orStop { () throws(StorageError) in
            try machines.value.abandonInstall(group, generation: generation)
          }
        }
        worker.prepared[group] = prepared
        worker.step(.snapshot(transfer, .installed(status)))
      }
    }
  }
}

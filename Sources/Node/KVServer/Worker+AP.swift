internal import KVBase
internal import KVLeaderless
internal import KVNodeCore
internal import KVState

/// Applies entries to the ap replicas and queries their state. Work that needs disk reads runs on
/// background threads.
extension Worker {
  func apply(_ requests: [APApplyRequest]) {
    orStop { () throws(StorageError) in
      let outcome = try apStates.value.apply(requests, tier: .memory)
      if !outcome.results.isEmpty { step(.apApplied(outcome.results)) }
      for parked in outcome.parked { lookUp(parked) }
      for partition in outcome.backgroundTasks { runMaintenanceStep(partition) }
    }
  }

  /// Runs one step of a partition's maintenance, such as purging old tombstones. The step reads
  /// files, so it runs on a background thread.
  private func runMaintenanceStep(_ partition: PartitionID) {
    let apStates = apStates
    inBackground(threads.scans) { () throws(StorageError) in
      try apStates.value.runBackgroundTask(partition)
    } then: { worker, _ in
      worker.apply([APApplyRequest]())
    }
  }

  /// Reads from disk the records that some entries need before they can be applied, then resumes
  /// applying. The partition's later entries wait until then.
  private func lookUp(_ parked: ParkedAPApply) {
    let machines = machines
    inBackground(threads.lookups) { () throws(StorageError) in
      try machines.value.lookUp(parked.keys[...])
    } then: { worker, records in
      worker.apply([parked.resumed(with: records)])
    }
  }

  func read(_ read: NodeOutputs.APRead) {
    orStop { () throws(StorageError) in
      if let answer = try apStates.value.read(read.partition, read.query, tier: .memory) {
        return step(.apRead(read.number, answer))
      }
      let isRecord = if case .record = read.query { true } else { false }
      let files: any WritableKeyPath<ReadQueue, ReadQueue.DiskReads> & Sendable =
        isRecord ? \.records : \.pages
      let isOfClient = read.connection != nil
      guard !isOfClient || reads[keyPath: files].begin(.partition(read)) else { return }
      let apStates = apStates
      inBackground(isRecord ? threads.reads : threads.scans) { () throws(StorageError) in
        try apStates.value.read(read.partition, read.query, tier: .all)
      } then: { worker, answer in
        // The result is never `nil`, because a read with `tier: .all` may use the disk as well as
        // memory.
        if let answer { worker.step(.apRead(read.number, answer)) }
        if isOfClient { worker.fileReadEnded(files) }
      }
    }
  }
}

internal import KVBase
internal import KVNodeCore
internal import KVQuorum
internal import KVState

/// The ap plane: applying as far as memory goes, and the state's answers.
extension Worker {
  func apply(_ requests: [QuorumApplyRequest]) {
    orStop { () throws(StorageError) in
      let outcome = try quorums.value.apply(requests, tier: .memory)
      if !outcome.results.isEmpty { give(.quorumApplied(outcome.results)) }
      for parked in outcome.parked { lookUp(parked) }
      for partition in outcome.steps { takeStep(partition) }
    }
  }

  /// Upkeep of a partition's state, such as forgetting old deletions, reads files elsewhere.
  private func takeStep(_ partition: PartitionID) {
    let quorums = quorums
    inBackground(threads.scans) { () throws(StorageError) in
      try quorums.value.takeStep(partition)
    } then: { worker, _ in
      worker.apply([QuorumApplyRequest]())
    }
  }

  /// Entries that need records of files wait, with those of their partition after them.
  private func lookUp(_ parked: ParkedQuorumApply) {
    let machines = machines
    inBackground(threads.lookups) { () throws(StorageError) in
      try machines.value.lookUp(parked.keys[...])
    } then: { worker, records in
      worker.apply([parked.resumed(with: records)])
    }
  }

  func read(_ read: NodeOutputs.QuorumRead) {
    orStop { () throws(StorageError) in
      if let answer = try quorums.value.read(read.partition, read.query, tier: .memory) {
        return give(.quorumRead(read.number, answer))
      }
      let isRecord = if case .record = read.query { true } else { false }
      let files: any WritableKeyPath<ReadQueue, ReadQueue.Files> & Sendable =
        isRecord ? \.records : \.pages
      let isOfClient = read.connection != nil
      guard !isOfClient || reads[keyPath: files].begin(.partition(read)) else { return }
      let quorums = quorums
      inBackground(isRecord ? threads.reads : threads.scans) { () throws(StorageError) in
        try quorums.value.read(read.partition, read.query, tier: .all)
      } then: { worker, answer in
        // The state is whole in files: every tier suffices there.
        if let answer { worker.give(.quorumRead(read.number, answer)) }
        if isOfClient { worker.fileReadEnded(files) }
      }
    }
  }
}

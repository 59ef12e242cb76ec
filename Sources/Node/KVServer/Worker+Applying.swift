internal import KVBase
internal import KVLoop
internal import KVNodeCore
internal import KVState

/// Applies Raft entries. Entries are applied on the event loop if the records that they need are in
/// memory. Otherwise the entry and the later entries of its group wait until a background thread
/// has read those records (`ParkedApply`).
extension Worker {
  func apply(_ requests: [ApplyRequest]) {
    orStop { () throws(StorageError) in
      let outcome = try machines.value.applyInMemory(requests)
      if !outcome.results.isEmpty { step(.applied(outcome.results)) }
      for parked in outcome.parked { lookups.append(parked) }
    }
    beginLookups()
  }

  private func beginLookups() {
    while let parked = lookups.next() {
      for keys in parked.parts { lookUp(keys, for: parked.request.group) }
    }
  }

  private func lookUp(_ keys: ArraySlice<Bytes>, for group: GroupID) {
    let machines = machines
    inBackground(threads.lookups) { () throws(StorageError) in
      try machines.value.lookUp(keys)
    } then: { worker, records in
      guard let request = worker.lookups.received(records, for: group) else { return }
      // In the meantime the replica may have been removed, or a snapshot may have replaced its
      // state.
      let isOpen = worker.machines.value.isOpen(request.group, request.generation)
      worker.apply(isOpen ? [request] : [])
    }
  }
}

internal import KVBase
internal import KVLoop
internal import KVNodeCore
internal import KVState

/// Applying: on the loop as far as memory goes. Entries that need records of files wait, with those
/// of their group after them, until other threads have read those (`ParkedApply`).
extension Worker {
  func apply(_ requests: [ApplyRequest]) {
    orStop { () throws(StorageError) in
      let outcome = try machines.value.applyInMemory(requests)
      if !outcome.results.isEmpty { give(.applied(outcome.results)) }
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
      // The replica may have gone, or a snapshot have taken the place of its state.
      let isOpen = worker.machines.value.isOpen(request.group, request.generation)
      worker.apply(isOpen ? [request] : [])
    }
  }
}

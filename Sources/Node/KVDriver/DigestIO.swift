internal import KVBase
internal import KVNodeContract
internal import KVNodeCore
internal import KVState

/// Holds the views of the store from which state digests are computed, at most one per group, and
/// reads them in the background when the core asks for it.
final class DigestIO<IO: WorkerIO> {
  private let runner: CoreRunner<IO>
  private let machines: StateMachines<IO.Store>
  private var digesters: [GroupID: StateDigester<IO.Store.View>] = [:]

  init(_ runner: CoreRunner<IO>, _ machines: StateMachines<IO.Store>) {
    self.runner = runner
    self.machines = machines
  }

  /// Must be called before the group applies any entry after its digest entry.
  func takeView(of group: GroupID) throws(StorageError) {
    digesters[group] = try machines.beginDigest(of: group)
  }

  func execute(_ operation: NodeOutputs.Digest) {
    switch operation {
    case .read(let group, let index, let maxBytes):
      guard let digester = digesters[group], digester.index == index else {
        // A later digest entry has replaced the view.
        return runner.step(.digested(group, index, DigestStep(bytes: 0, digest: nil)))
      }
      runner.inBackground(.snapshot) { () throws(StorageError) in
        try digester.advance(maxBytes: maxBytes)
      } then: { [runner] step in
        runner.step(.digested(group, index, step))
      }
    case .close(let group, let index):
      if digesters[group]?.index == index { digesters[group] = nil }
    }
  }

  func closeAll() { digesters.removeAll() }
}

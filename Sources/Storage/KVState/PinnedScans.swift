package import KVBase
internal import KVCommand

/// A scan of one group, with the group's state when the scan started.
struct GroupScan {
  private(set) var key: StateKey
  let command: ScanCommand
  private(set) var state: PublishedGroup
  private(set) var cut: CutPlan?

  /// Returns `nil` if the group is not open, or if `read` is not a scan.
  init?(_ group: GroupID, _ read: ReadCommand, _ state: PublishedGroup?) {
    guard let state, case .scan(let command) = read else { return nil }
    key = StateKey(group, state.generation)
    self.command = command
    self.state = state
  }

  mutating func plan(with planner: inout CutPlanner) throws(StorageError) {
    cut = try planner.plan(.scan(command), of: key.group, state)
    guard let saved = cut?.saved else { return }
    key = StateKey(key.group, saved.state.generation)
    state = saved.state
  }
}

/// These loops would be unspecialized within `StateMachines`.
extension [GroupScan?] {
  init(_ reads: [(group: GroupID, command: ReadCommand)], in all: GroupSlots<PublishedGroup>) {
    self = reads.map { GroupScan($0.group, $0.command, all[$0.group]) }
  }

  func isIntact(in later: GroupSlots<PublishedGroup>) -> Bool {
    allSatisfy { scan in scan.map { $0.state.isIntact(in: later[$0.key.group]) } ?? true }
  }

  /// The saved view that each scan reads, or an empty list if none does.
  var savedViews: [SavedView?] {
    indices.contains { self[$0]?.cut?.saved != nil } ? map { $0?.cut?.saved } : []
  }
}

/// Like a `PinnedRead`, for the scans of several groups on one view.
package struct PinnedScans<Store: StateStore> {
  let view: Store.View
  let scans: [GroupScan?]
  /// See `savedViews` of the scans.
  let forks: [Store.View?]
  let clock: ReadClock

  package func observe(_ cancellation: ReadCancellation) {
    view.observe(cancellation)
    for fork in forks { fork?.observe(cancellation) }
  }

  /// Once the pages have `Limits.pageBytes` together, the remaining results are `nil`, so that one
  /// reply can hold them all.
  package func finish() throws(StorageError) -> [AppliedRead?] {
    var results = [AppliedRead?](repeating: nil, count: scans.count)
    guard case let first?? = scans.first(where: { $0 != nil }) else { return results }
    var boundary = ScanBoundary(first.command)
    var bytes = 0
    for at in scans.indices where bytes < Limits.pageBytes {
      guard let scan = scans[at] else { continue }
      let own = forks.isEmpty ? view : forks[at] ?? view
      var found = try read(boundary.narrowed(scan.command), of: scan, in: own)
      found.isShared = true
      if found.hasRecords, case .page(let records, _) = found.result {
        bytes += records.pageBytes
        boundary.add(records)
      }
      results[at] = found
    }
    // Locks and deadlines were checked for all that was read, which includes the trimmed pages.
    for at in results.indices {
      guard var found = results[at].take() else { continue }
      if found.hasRecords { boundary.trim(&found.result) }
      results[at] = found
    }
    return results
  }

  private func read(_ command: ScanCommand, of scan: GroupScan, in view: Store.View)
    throws(StorageError)
    -> AppliedRead
  {
    if let refusal = scan.state.refusalOfReads { return refusal }
    guard let cut = scan.cut else { return try read(command, of: scan, in: view, []) }
    if let result = cut.resultWithoutRecords { return result }
    // The boundary may have narrowed the range.
    let overlay = cut.overlay.filter {
      KeyRange(from: command.from, to: command.to).contains($0.key)
    }
    return cut.finish(try read(command, of: scan, in: view, overlay))
  }

  private func read(
    _ command: ScanCommand, of scan: GroupScan, in view: Store.View,
    _ overlay: [PendingRecord]
  ) throws(StorageError) -> AppliedRead {
    var clock = clock
    clock.readsSavedView = view !== self.view
    let expired = ExpiredRecords(in: command.keyspace, of: scan.key, scan.state, clock)
    let result =
      scan.state.dropped.contains(command.keyspace)
      ? .keyspaceDropped
      : try RecordPage.read(command, of: scan.key, in: view, overlay, omitting: expired)
    if case .page(let records, _) = result, scan.state.parts.isEmpty,
      !records.indices.contains(where: { records[$0].record.canExpire })
    {
      return AppliedRead(result, at: scan.state.appliedIndex)
    }
    do throws(Interruption) {
      let source = RecordSource<Store>(scan.key, .view(view))
      return try scan.state.complete(.scan(command), result, by: clock, from: source)
    } catch {
      throw error.storageError
    }
  }
}

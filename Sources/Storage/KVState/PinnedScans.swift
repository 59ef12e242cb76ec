package import KVBase
internal import KVCommand

/// A scan of one group, with the state that it reads. It is a class because that state is large.
final class GroupScan {
  let key: StateKey
  let command: ScanCommand
  let state: PublishedGroup
  let cut: CutPlan?

  init(
    _ command: ScanCommand, of group: GroupID, _ current: PublishedGroup,
    _ planner: inout CutPlanner?
  ) throws(StorageError) {
    let cut = try planner?.plan(.scan(command), of: group, current)
    let state = cut?.saved?.state ?? current
    key = StateKey(group, state.generation)
    self.cut = cut
    self.state = state
    self.command = command
  }
}

/// These loops would be unspecialized within `StateMachines`.
extension [GroupScan?] {
  /// An element is `nil` if its group is not open, or if its read is not a scan.
  init(
    _ reads: [(group: GroupID, command: ReadCommand)], in all: GroupSlots<PublishedGroup>,
    _ planner: inout CutPlanner?
  ) throws(StorageError) {
    self = try reads.map { (read) throws(StorageError) in
      guard let slot = all.slot(of: read.group), case .scan(let command) = read.command else {
        return nil
      }
      return try GroupScan(command, of: read.group, all[slot: slot], &planner)
    }
  }

  /// The saved view that each scan reads, or an empty list if none does.
  var savedViews: [SavedView?] {
    contains { $0?.cut?.saved != nil } ? map { $0?.cut?.saved } : []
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
    for at in results.indices { results[at]?.trim(to: boundary) }
    return results
  }

  private func read(_ command: ScanCommand, of scan: GroupScan, in view: Store.View)
    throws(StorageError) -> AppliedRead
  {
    if let result = scan.state.refusalOfReads ?? scan.cut?.resultWithoutRecords { return result }
    if let count = try scan.cut?.count(for: scan.command, of: scan.key, in: view) { return count }
    // The boundary may have narrowed the range.
    let overlay = scan.cut?.overlay.filter {
      KeyRange(from: command.from, to: command.to).contains($0.key)
    }
    var found = try read(command, of: scan, in: view, overlay ?? [])
    scan.cut?.finish(&found)
    return found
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

extension AppliedRead {
  fileprivate mutating func trim(to boundary: ScanBoundary) {
    if hasRecords { boundary.trim(&result) }
  }
}

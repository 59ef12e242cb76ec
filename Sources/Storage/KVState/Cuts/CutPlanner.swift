internal import KVBase
internal import KVCommand

/// Performs one `CutRequest` on the groups that it names. Use it only on the apply thread, where
/// the published state and the store agree.
struct CutPlanner {
  private let reader: CutReader
  private let views: SavedViews
  private var current: LazyView

  init(_ reader: CutReader, _ views: SavedViews, current: LazyView) {
    self.reader = reader
    self.views = views
    self.current = current
  }

  mutating func plan(_ command: ReadCommand, of group: GroupID, _ state: PublishedGroup)
    throws(StorageError) -> CutPlan
  {
    let request = reader.request
    let keyspace = command.keyspace
    var plan = CutPlan(.uncut, state, request)
    guard request.step != .uncut, let partition = group.partition,
      !state.dropped.contains(keyspace)
    else { return plan }
    let namesPosition = request.step.namesPosition
    guard namesPosition || state.progress.version >= .sixth else { return plan }
    plan.status.kind = .served
    guard namesPosition || request.step == .release || state.refusalOfReads == nil else {
      return plan
    }
    if request.step == .open, request.hold == .call,
      state.parts.isEmpty || !state.parts.conflict(with: Footprint(command, .records([])))
    {
      describe(state, of: keyspace, in: &plan.status)
      return plan
    }
    try views.change(keyspace, of: group) { (views) throws(StorageError) in
      try perform(on: views, state, in: partition, &plan)
    }
    if request.step == .read, plan.status.kind == .served,
      plan.saved != nil || state.refusalOfReads == nil
    {
      plan.resolveParts(for: command, in: partition, at: request.positions, unfinished: state.parts)
    }
    return plan
  }

  private mutating func perform(
    on views: KeyspaceViews, _ state: PublishedGroup, in partition: PartitionID,
    _ plan: inout CutPlan
  ) throws(StorageError) {
    switch plan.step {
    case .uncut: break
    case .open, .locate:
      describe(state, of: views.keyspace, in: &plan.status)
      plan.status.awaitsRelease = try views.claim(state, for: reader, &current)
    case .record:
      describe(state, of: views.keyspace, in: &plan.status)
      views.startRecording(state, for: reader)
    case .list:
      let listed = try views.list(state, for: reader, &current)
      describe(listed[0].state, of: views.keyspace, in: &plan.status)
      plan.status.later = zip(listed, listed.dropFirst()).map { before, view in
        let known = before.state.cuts.needs(of: views.keyspace)
        let needs = needs(of: views.keyspace, in: view.state)
        let risen = needs.filter { known.position(of: $0.partition) != $0.position }
        return CutState(position: view.position, needs: risen)
      }
      plan.status.hasParts = listed.contains { $0.state.hasParts(in: views.keyspace) }
      plan.status.awaitsRelease = true
      guard plan.status.pageBytes > Limits.pageBytes else { return }
      plan.status = CutStatus(.lost)
      views.release(reader)
    case .read, .renew:
      guard let position = reader.request.positions.position(of: partition) else {
        plan.status.kind = .lost
        return
      }
      try chooseState(at: position, from: views, state, &plan)
    case .release: views.release(reader)
    }
  }

  /// Prefers the current state, in which the leader can expire overdue records.
  private mutating func chooseState(
    at position: LogIndex, from views: KeyspaceViews, _ state: PublishedGroup, _ plan: inout CutPlan
  ) throws(StorageError) {
    let isReadable = state.refusalOfReads == nil
    let isCurrent =
      (position <= state.progress.recordVersion || CutFault.positionNotReached.isPlanted)
      && (state.cuts.mark(of: views.keyspace) <= position || CutFault.markUnchecked.isPlanted)
    if let saved = views.claimView(at: position, for: reader) {
      plan.status.awaitsRelease = true
      guard !isCurrent || !isReadable || reader.request.savesView else { return }
      plan.saved = saved
    } else if !isCurrent {
      plan.status.kind = .lost
    } else if isReadable {
      plan.status.awaitsRelease = try views.claim(state, for: reader, &current)
    }
  }

  private func describe(
    _ state: PublishedGroup, of keyspace: KeyspaceID, in status: inout CutStatus
  ) {
    status.state = CutState(
      position: state.progress.recordVersion, needs: needs(of: keyspace, in: state))
    status.hasParts = state.hasParts(in: keyspace)
  }

  private func needs(of keyspace: KeyspaceID, in state: PublishedGroup) -> [PartitionMark] {
    let needs = state.cuts.needs(of: keyspace)
    let wanted = reader.request.partitions
    return wanted == .max ? needs : needs.filter { CutRequest.bit(of: $0.partition) & wanted != 0 }
  }
}

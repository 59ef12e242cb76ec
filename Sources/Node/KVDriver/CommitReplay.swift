internal import KVBase
internal import KVCommand
internal import KVLog
internal import KVNodeContract
internal import KVState
internal import KVWire

/// At startup, applies the entries that the commit marks show to be committed. The state store has
/// lost these entries if they were not flushed before a crash.
struct CommitReplay<Store: StateStore, Log: LogStore> {
  private let stores: NodeStores<Store, Log>
  private let node: NodeID
  private var marks: [GroupID: CommitMarks.Mark] = [:]
  /// Whether the previous process wrote the marks. Otherwise a process may have applied much more
  /// without saving marks, as release 1ddabd9 does.
  private var areRecent = false

  /// The lineage in `configuration` must not include the start of this process yet.
  init(_ stores: NodeStores<Store, Log>, _ configuration: NodeConfiguration) {
    self.stores = stores
    node = configuration.node
    let lastStart = configuration.lineage.starts.count
    // Indexes and terms identify entries only within one lineage of one cluster. Ignore a file from
    // another directory, or one that was left in place when an older backup was restored.
    guard let saved = configuration.commitMarks, saved.directoryID == configuration.directoryID,
      saved.start <= lastStart
    else { return }
    for mark in saved.marks { marks[mark.group] = mark }
    areRecent = saved.start == lastStart
  }

  func replay(_ replica: inout NodeRecovery.Group) throws(StorageError) {
    guard !replica.status.isDiscarded, !replica.status.isQuarantined else { return }
    let log = replica.log.outline
    var committed = marks[replica.group].flatMap { mark in
      mark.index <= log.baseIndex || log.term(at: mark.index) == mark.term ? mark.index : nil
    }
    if DriverFault.uncommittedReplayed.isPlanted { committed = log.lastIndex }
    while let committed, replica.status.appliedIndex < committed {
      try apply(to: &replica, through: committed)
    }
    if committed == nil || !areRecent, try hasUnappliedCommand(replica) {
      replica.unconfirmedTail = UnconfirmedTail(log)
    }
  }

  /// Applies the meta group's log until the cluster map has reached `epoch`, the highest epoch that
  /// an ap replica on this node has joined. With an older map that replica would serve nothing, not
  /// even level `one`, until the meta group has a leader.
  ///
  /// A replica joins only an epoch of a map that this node has applied. The entries up to that map
  /// are therefore committed and in this log, even if the commit marks are older. Later entries may
  /// be uncommitted, so entries are applied one at a time.
  func replay(_ meta: inout NodeRecovery.Group, throughMap epoch: Epoch) throws(StorageError) {
    guard !DriverFault.joinedMapNotReplayed.isPlanted else { return }
    while (meta.status.meta?.epoch ?? Epoch(0)) < epoch,
      meta.status.appliedIndex < meta.log.outline.lastIndex
    {
      try apply(to: &meta, through: meta.status.appliedIndex.next)
    }
  }

  /// Applies at least one entry, and none after `last`.
  private func apply(
    to replica: inout NodeRecovery.Group, through last: LogIndex
  ) throws(StorageError) {
    let entries = try read(replica.group, after: replica.status.appliedIndex, through: last)
    _ = try stores.machines.apply([
      ApplyRequest(
        group: replica.group, generation: replica.log.generation, entries: entries,
        of: replica.identity(on: node))
    ])
    guard let status = stores.machines.status(of: replica.group),
      status.appliedIndex > replica.status.appliedIndex
    else {
      preconditionFailure(
        "\(replica.group): replay stopped at \(replica.status.appliedIndex) before \(last)")
    }
    replica.status = status
  }

  private func hasUnappliedCommand(_ replica: NodeRecovery.Group) throws(StorageError) -> Bool {
    var index = replica.status.appliedIndex
    while index < replica.log.lastIndex {
      let entries = try read(replica.group, after: index, through: replica.log.lastIndex)
      if entries.contains(where: { $0.kind == .command }) { return true }
      index = entries.last?.index ?? replica.log.lastIndex
    }
    return false
  }

  private func read(
    _ group: GroupID, after index: LogIndex, through: LogIndex
  ) throws(StorageError) -> [LogEntry] {
    try stores.log.read(group, from: index.next, through: through, maxBytes: NodeLimits.applyBytes)
  }
}

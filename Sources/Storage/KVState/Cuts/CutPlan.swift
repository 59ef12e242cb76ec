internal import KVBase
internal import KVCommand

/// The state that one group reads for a `CutRequest`. The apply thread chooses it.
struct CutPlan {
  var status: CutStatus
  /// `nil` for the current state. Other threads may use only its constants.
  var saved: SavedView?
  /// The writes of the prepared parts that lie within the cut, in the order of the read.
  var overlay: [PendingRecord] = []
  /// A part whose finish the read must wait for.
  var blocker: PreparedPart?
  let step: CutRequest.Step
  let countsKeys: Bool
  private let appliedIndex: LogIndex

  init(_ kind: CutStatus.Kind, _ state: PublishedGroup, _ request: CutRequest) {
    status = CutStatus(kind)
    status.elapsedMilliseconds =
      request.includesLifetimes ? state.progress.elapsedMilliseconds : nil
    appliedIndex = state.appliedIndex
    step = request.step
    countsKeys = request.countsKeys
  }

  /// Returns the result if the plan reads no records.
  var resultWithoutRecords: AppliedRead? {
    guard blocker == nil else {
      var refusal = AppliedRead(.transaction(.busy), at: appliedIndex)
      refusal.awaitsPart = true
      return refusal
    }
    guard status.kind == .lost || !step.readsRecords else { return nil }
    var empty = AppliedRead(.page([], more: false), at: appliedIndex)
    finish(&empty)
    return empty
  }

  /// Returns the result if the plan counts the keys. Only a scan of the whole keyspace does, so the
  /// user is permitted to read them all.
  func count(for scan: ScanCommand, of key: StateKey, in view: some StateView)
    throws(StorageError) -> AppliedRead?
  {
    guard countsKeys, status.kind == .served, scan.from.isEmpty, scan.to == nil else { return nil }
    var counted: CutPlan = self
    var read = AppliedRead(.page([], more: false), at: appliedIndex)
    read.meetsLock = status.hasParts
    counted.status.keyCount = try DatabaseTable.keyCount(
      of: scan.keyspace, with: overlay, key, in: view)
    counted.finish(&read)
    return read
  }

  /// Adds the status to the result of the read.
  func finish(_ read: inout AppliedRead) {
    var status = status
    if status.kind != .uncut {
      if read.meetsLock, step == .open, !CutFault.partsIgnored.isPlanted {
        // The reader decides about the part once it knows the other partitions' positions.
        status.kind = .locked
        read.result = .page([], more: false)
        read.deadlines = []
      }
      read.meetsLock = false
    }
    // No entry can expire a record of a saved view.
    if saved != nil { read.deadlines = [] }
    read.cut = .stored(status)
  }

  /// Finds the outcome of each part that was prepared within the cut and may write a key of
  /// `command`. `unfinished` has the parts of the current state.
  mutating func resolveParts(
    for command: ReadCommand, in partition: PartitionID, at positions: [PartitionMark],
    unfinished: [PreparedPart]
  ) {
    let parts = saved?.state.parts ?? unfinished
    guard !parts.isEmpty, let position = positions.position(of: partition),
      !CutFault.partsIgnored.isPlanted
    else { return }
    let keys = Footprint(command, .records([]))
    for part in parts where part.version <= position && part.locks.conflicts(with: keys) {
      guard let finish = part.finish else {
        // A snapshot or a restore may have replaced the part before its finish.
        if unfinished.contains(where: { $0 === part }) {
          blocker = part
        } else {
          status.kind = .lost
        }
        return
      }
      guard let commit = finish.commit, commit.lies(within: positions) else { continue }
      var writes = part.writes(under: commit, in: partition)
      if CutFault.secondCopyShown.isPlanted {
        writes = commit.succeeded ? part.then : part.otherwise
      }
      for write in writes ?? [] {
        overlay.append(PendingRecord(key: write.key, record: write.record(at: finish.version)))
      }
    }
    guard case .scan(let scan) = command else { return overlay.sort { $0.key < $1.key } }
    let range = KeyRange(from: scan.from, to: scan.to)
    overlay.removeAll { !range.contains($0.key) }
    overlay.sort { scan.descending ? $1.key < $0.key : $0.key < $1.key }
  }

  /// Returns a multi-get's record from the overlay, or `.none` if the view has it.
  func overlaid(_ key: Bytes) -> Record?? {
    let at = firstPosition(below: overlay.count) { overlay[$0].key >= key }
    return at < overlay.count && overlay[at].key == key ? .some(overlay[at].record) : .none
  }
}

extension RunCommit {
  /// The votes of partitions that are not read do not matter.
  fileprivate func lies(within positions: [PartitionMark]) -> Bool {
    CutFault.votesOutsideCut.isPlanted
      || writers.allSatisfy { vote in
        positions.position(of: vote.partition).map { vote.position <= $0 } ?? true
      }
  }
}

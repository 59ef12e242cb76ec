internal import KVBackup
internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVWire

/// Sends the requests of one attempt at a backup's cut. Writes pause from the holds to the
/// releases, so all requests of a phase are sent concurrently.
struct CutTaker {
  /// The bounds of the time after which a leader ends a hold without its release.
  private static let shortestPause: TimeAmount = .seconds(1)
  private static let longestPause: TimeAmount = .seconds(30)
  /// The wait for further ap views. They let the copy continue if a node fails.
  private static let gracePeriod: TimeAmount = .milliseconds(250)
  /// The wait for the replies to a renewal or a close, on which nothing depends.
  private static let noticeTimeout: TimeAmount = .seconds(2)
  private static let renewalInterval = TimeAmount.seconds(5)

  let host: any OperatorHost
  let timeout: TimeAmount
  /// The cluster map before the cut.
  let map: ClusterMap
  let attempt: UInt64
  /// The partitions of a snapshot, which ignores ap replicas and holders. `nil` for a backup.
  let scope: [PartitionID]?

  var noun: String { scope == nil ? "backup" : "snapshot" }
  private var replyTimeout: TimeAmount { max(timeout, Self.noticeTimeout) }
  private var groups: [GroupID] {
    [.meta] + (scope ?? map.partitionIDs).map { GroupID(partition: $0) }
  }

  /// Returns a valid cut, and the node that has confirmed each group's hold.
  ///
  /// - Parameter cutTime: The longest time that a commit in all groups and the opening of the views
  ///   have needed in any attempt. It determines how long the leaders may pause.
  func take(allowsGap: Bool, cutTime: inout TimeAmount) async throws
    -> (BackupCut, leaders: [GroupID: NodeID])
  {
    // Rehearse the cut first, and hold no group for an attempt that cannot succeed.
    let commitTime: TimeAmount = try await announce()
    var cut = BackupCut()
    cut.emptyHolders = allowsGap || scope != nil ? [] : map.holders
    let holders = cut.emptyHolders.map(\.node)
    let before = try await generations(of: holders)
    let hasAP: Bool = scope == nil && map.keyspaces.contains { $0.mode == .ap }
    let members: [NodeID] = hasAP ? map.members.map(\.node) : []
    let rehearsed: ViewReplies = await requestViews(.renew, from: members, timeout: replyTimeout)
    if hasAP, let problem = rehearsed.problem(allowsGap: allowsGap) { throw problem }
    cutTime = max(cutTime, commitTime + rehearsed.time)

    let pause: TimeAmount = min(Self.shortestPause + cutTime * 2, Self.longestPause)
    let began: Instant = host.now.instant
    let holds = receipts(await commit({ .hold($0) }, timeout: pause))
    let nodes: [NodeID] = holds.count == groups.count ? rehearsed.epochs.keys.sorted() : []
    let opened: ViewReplies = await requestViews(.open, from: nodes, timeout: pause)
    // A request that hangs would otherwise double the pause with each attempt.
    let plausible: TimeAmount = (commitTime + rehearsed.time) * 2 + Self.shortestPause
    cutTime = max(cutTime, min(host.now.instant - began, plausible))
    let releases = receipts(await commit({ .release($0) }, timeout: max(timeout, pause)))
    cut.apViews = opened.epochs
    cut.holds = holds.mapValues(\.index)
    cut.releases = releases.mapValues(\.index)
    let skipsGroups: Bool = scope != nil && BackupFault.snapshotGroupsUnchecked.isPlanted
    try cut.validate(groups: skipsGroups ? [.meta] : groups)
    // A node without a slot for a view matters only if the other views do not suffice.
    if let refusal = opened.slotRefusal, opened.problem(allowsGap: allowsGap) != nil {
      throw BackupCut.Problem(refusal, lacksViews: true)
    }
    // A write that was held and delivered in the meantime may have missed the views.
    let after = try await generations(of: holders)
    if let at = before.indices.first(where: { before[$0] != after[$0] }) {
      throw Self.problem(holders[at], "has held a write during the attempt")
    }
    return (cut, holds.mapValues(\.node))
  }

  /// Connects to the leaders, and returns the time that they need for a commit. A release without a
  /// hold only delays the commits of transactions across partitions.
  private func announce() async throws -> TimeAmount {
    let began: Instant = host.now.instant
    for (_, outcome) in await commit({ .release($0) }, timeout: timeout) {
      if case .applied = outcome { continue }
      if outcome.denial != nil { throw OperatorError.call(outcome) }
      throw OperatorError.failed(.unavailable, "cannot start a \(noun): \(outcome.problem)")
    }
    return host.now.instant - began
  }

  /// Returns each holder's `HolderReport.generation`, or throws unless all of them are empty.
  private func generations(of holders: [NodeID]) async throws -> [UInt64] {
    guard !holders.isEmpty else { return [] }
    let options = CallOptions(timeout: replyTimeout)
    let outcomes = await host.perform(all: holders.map { .status($0) }, options)
    return try zip(holders, outcomes).map { node, outcome in
      if outcome.denial != nil { throw OperatorError.call(outcome) }
      guard case .status(let report) = outcome, let holder = report.holder,
        report.directoryID == map.member(node)?.directoryID
      else { throw Self.problem(node, "is unavailable and may hold writes") }
      guard holder.late == 0 else {
        throw Self.problem(
          node, "has late held writes (\(holder.late))", remedy: "resolve its alarm")
      }
      guard holder.writes == 0 else {
        throw Self.problem(
          node, "has undelivered held writes (\(holder.writes))",
          remedy: "connect it to the other nodes and check their disks")
      }
      return holder.generation
    }
  }

  private static func problem(
    _ holder: NodeID, _ condition: String, remedy: String = "connect it to the other nodes"
  ) -> BackupCut.Problem {
    BackupCut.Problem(
      "node \(holder.rawValue) \(condition); \(remedy), or omit the held writes with "
        + "--allow-missing-replicas")
  }

  /// Runs `body` while keeping the attempt's views open, and then releases them. In `kvctl`,
  /// `body` blocks the main thread for its files, and the renewals run on another one.
  func keepingViews<Value: Sendable>(_ body: () async throws -> Value) async throws -> Value {
    let nodes = map.members.map(\.node)
    let result: Result<Value, any Error> = await withTaskGroup(of: Void.self) { renewals in
      renewals.addTask {
        while (try? await host.sleep(for: Self.renewalInterval)) != nil {
          await notify(nodes, .renew)
        }
      }
      defer { renewals.cancelAll() }
      do { return .success(try await body()) } catch { return .failure(error) }
    }
    await notify(nodes, .close)
    return try result.get()
  }

  /// The leaders also take `timeout` as the limit of the pause that the step starts.
  private func commit(_ action: (GroupID) -> BackupRequest.Action, timeout: TimeAmount) async
    -> [(GroupID, Outcome)]
  {
    let operations = groups.map {
      ClientOperation.backup(nil, BackupRequest(attempt: attempt, action($0)))
    }
    return Array(zip(groups, await host.perform(all: operations, Self.sendingOnce(timeout))))
  }

  /// Waits for a slow node instead of resending the request. A second hold entry would come between
  /// the first one and its release.
  private static func sendingOnce(_ timeout: TimeAmount) -> CallOptions {
    var options = CallOptions(timeout: timeout)
    options.timeoutIfBusy = timeout
    return options
  }

  private func receipts(_ outcomes: [(GroupID, Outcome)]) -> [GroupID: Receipt] {
    var receipts: [GroupID: Receipt] = [:]
    for case (let group, .applied(.done, let receipt)) in outcomes { receipts[group] = receipt }
    return receipts
  }

  private func notify(_ nodes: [NodeID], _ action: BackupRequest.Action) async {
    let request = BackupRequest(attempt: attempt, action)
    let options = CallOptions(timeout: Self.noticeTimeout)
    _ = await host.perform(all: nodes.map { .backup($0, request) }, options)
  }

  /// Waits for all nodes, but only for `gracePeriod` once the replicas of the others suffice. That
  /// test never allows a gap, because a slow replica may have the only copy of a write.
  private func requestViews(
    _ action: BackupRequest.Action, from nodes: [NodeID], timeout: TimeAmount
  ) async -> ViewReplies {
    let request = BackupRequest(attempt: attempt, action)
    let options: CallOptions = Self.sendingOnce(timeout)
    let began: Instant = host.now.instant
    return await withTaskGroup(of: (NodeID, Outcome)?.self) { tasks in
      defer { tasks.cancelAll() }
      for node in nodes {
        tasks.addTask { (node, await host.perform(.backup(node, request), options)) }
      }
      var replies = ViewReplies(map)
      var isInGracePeriod: Bool = false
      for remaining in nodes.indices.reversed() {
        guard case let (node, outcome)?? = await tasks.next() else { break }
        replies.add(outcome, from: node, after: host.now.instant - began)
        guard remaining > 0, !isInGracePeriod, replies.problem(allowsGap: false) == nil else {
          continue
        }
        isInGracePeriod = true
        tasks.addTask {
          try? await host.sleep(for: Self.gracePeriod)
          return nil
        }
      }
      return replies
    }
  }
}

internal import KVAPEngine
internal import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVNodeContract
internal import KVState
internal import KVWire

/// Routes the requests of a restore, and decides which other requests a node serves meanwhile.
enum RestoreRoute {
  /// Returns the error for a request that must wait for the end of the restore.
  static func refusal(of request: Request, in stage: RestoreState.Stage) -> Failure? {
    let isServed =
      switch request.body {
      // The restore itself reads: to check that the cluster is empty, and to follow the sagas.
      case .read(let command):
        stage == .checking || stage == .cancelling
          || stage == .resuming && command.keyspace == .sagas
      case .mutate(let command, _):
        switch command.body {
        case .meta(let change): !change.conflictsWithRestore
        case .mutate, .transaction, .history: false
        default: true
        }
      case .map: true
      case .admin(let call): call.descriptor.target != .records
      default: false
      }
    return isServed ? nil : Refusals.restoreInProgress
  }

  /// `behind` is the error for a request that this node's cluster map does not allow yet.
  static func route(
    _ request: RestoreRequest, of group: GroupID?, _ map: ClusterMap, behind: Failure
  ) -> RequestRouter.Route {
    let attempt = request.attempt
    let stage = requiredStage(of: request, map)
    guard let group, (group == .meta) == (stage == nil) else {
      return .refused(Refusals.malformed("a restore request must specify the group of its step"))
    }
    let current: (attempt: Epoch, stage: RestoreState.Stage)? =
      isOfStagedKeyspace(request, map)
      ? map.staged.map { ($0.attempt, .loading) } : map.restore.map { ($0.attempt, $0.stage) }
    if let stage, current?.attempt != attempt || current?.stage != stage {
      let isBehind =
        map.epoch <= attempt
        || current.map { $0.attempt == attempt && $0.stage.rawValue < stage.rawValue } ?? false
      let outdated = Failure(
        .failedPrecondition, .none, notStarted: true, RestoreRefusal.outdated.text)
      return .refused(isBehind ? behind : outdated)
    }
    switch request {
    case .entry(let entry):
      // A fence that precedes the swap would have no timeout.
      if case .fence = entry.step, map.staged?.isSwapping != true { return .refused(behind) }
      return route(entry, of: group, map)
    case .apWrites where stage != .loading: return .restore(group, .ap(.barrier))
    case .apRows(_, let page), .apWrites(_, let page):
      do throws(WireError) {
        let keyspaces = map.staged.map { [$0.descriptor] } ?? map.keyspaces
        let records = try RestoredRows.apRecords(in: BackupPage(decoding: page), keyspaces)
        if case .apRows = request { return .restore(group, .ap(.rows(records))) }
        return .restore(group, .ap(.writes(records)))
      } catch {
        return .refused(Refusals.malformed("cannot decode the rows of the backup: \(error)"))
      }
    case .apEnd(_, let stable, let clock, let purge):
      return .restore(group, .ap(.end(stable: stable, clock: clock, purge)))
    }
  }

  /// Returns the stage that the request needs, or `nil` if it is for the meta group.
  private static func requiredStage(of request: RestoreRequest, _ map: ClusterMap)
    -> RestoreState.Stage?
  {
    switch request {
    case .entry(let entry): entry.partitionStage
    case .apWrites(_, let page) where page.isEmpty && map.restore?.stage == .checking: .checking
    case .apRows, .apEnd, .apWrites: .loading
    }
  }

  /// The other steps would damage a cluster that serves, so a staged keyspace must not admit them.
  private static func isOfStagedKeyspace(_ request: RestoreRequest, _ map: ClusterMap) -> Bool {
    switch request {
    case .apWrites: return map.restore == nil
    case .apRows, .apEnd: return false
    case .entry(let entry):
      switch entry.step {
      case .open, .seal, .inspect, .fence: return true
      case .rows: return map.restore == nil
      default: return false
      }
    }
  }

  private static func route(_ entry: RestoreEntry, of group: GroupID, _ map: ClusterMap)
    -> RequestRouter.Route
  {
    if let problem = problem(with: entry.step, map) {
      return .refused(Refusals.malformed("invalid restore step: \(problem)"))
    }
    var writer = ByteWriter()
    Command(session: .none, body: .restore(entry)).encode(into: &writer)
    let raised: [KeyspaceDescriptor] =
      switch entry.step {
      case .activate: map.keyspaces
      case .seal: map.staged.map { [$0.descriptor] } ?? []
      default: []
      }
    let histories = raised.filter { $0.hasHistory && $0.pinnedPartition == group.partition }
    return .restore(
      group, .entry(writer.take(), .restore(entry), map.version, histories: histories))
  }

  /// Rejects a step that would let clients write to the internal keyspaces, or would drop them.
  private static func problem(with step: RestoreEntry.Step, _ map: ClusterMap) -> String? {
    switch step {
    case .install(let keyspaces, let dropped, let next, let access):
      let ids = keyspaces.map(\.id)
      guard next.rawValue < 1 << 31, (dropped.ranges.last?.upperBound ?? 0) < next.rawValue,
        ids.allSatisfy({ $0 < next && !dropped.contains($0) }), Set(ids).count == ids.count
      else { return "a keyspace ID is repeated or out of range" }
      guard Set(keyspaces.map(\.name)).count == ids.count else {
        return "a keyspace name is repeated"
      }
      return access.problem(at: map.version)
        ?? keyspaces.compactMap { problem(with: $0, map) }.first
        ?? problem(with: access, keyspaces: Set(ids), target: map.access)
    case .stage(let keyspace), .stageReplacement(let keyspace, _):
      return problem(with: keyspace, map)
    case .open(let id), .seal(let id, _):
      return id == map.staged?.descriptor.id ? nil : "the keyspace is not the staged one"
    case .inspect(let id):
      return id == map.staged?.replaced ? nil : "the keyspace is not the replaced one"
    case .fence(let fence):
      let matches =
        fence.keyspace == map.staged?.replaced && fence.successor == map.staged?.descriptor.id
      return matches ? nil : "the keyspaces are not those of the swap"
    case .activate(let activation):
      let matches =
        activation.dropped == map.dropped && activation.versionBase == map.restore?.versionBase
      return matches ? nil : "the version base or the dropped keyspaces differ from the cluster map"
    case .start(0, _): return "the backup's ID is 0"
    case .start, .resume, .cancel, .finish, .lock, .rows, .unlock, .lockUsed, .clear, .abort,
      .publish, .beginSwap:
      return nil
    }
  }

  private static func problem(with keyspace: KeyspaceDescriptor, _ map: ClusterMap) -> String? {
    guard map.hasPartition(of: keyspace) else {
      return "a keyspace is pinned to a partition that does not exist"
    }
    return keyspace.apSettings.problem(at: map.version)
      ?? KeyspaceDescriptor.problem(withName: keyspace.name) ?? keyspace.apSettings.problem
  }

  /// Rejects a table that no series of `AccessCommand`s could have produced. Its decoder has
  /// checked the limits of each user and role.
  private static func problem(
    with table: AccessTable, keyspaces: Set<KeyspaceID>, target: AccessTable
  ) -> String? {
    guard table.encodedSize <= 2 * AccessLimits.tableBytes else {
      return "the users and roles exceed the size limit"
    }
    let names = table.names
    if let problem = names.lazy.compactMap(AccessTable.problem).first { return problem }
    let roles = Set(table.roles.map(\.name) + [Role.admin, Role.monitor])
    guard Set(names).count == names.count, roles.count == table.roles.count + 2 else {
      return "the name of a user or role is repeated"
    }
    guard table.users.allSatisfy({ $0.roles.allSatisfy(roles.contains) }) else {
      return "a user has a role that does not exist"
    }
    let grants = table.users.flatMap(\.grants) + table.roles.flatMap(\.grants)
    guard grants.compactMap(\.keyspace).allSatisfy(keyspaces.contains) else {
      return "a grant is for a keyspace that does not exist"
    }
    let tokens = (target.merged(with: table) ?? table).users.flatMap(\.tokens).map(\.id)
    guard Set(tokens).count == tokens.count else { return "a token ID is repeated" }
    let hasAdmin = table.users.contains(where: \.isAdmin)
    return table.isEnabled && !hasAdmin ? AccessRefusal.lastAdmin.text : nil
  }
}

/// A validated step of a restore.
enum RoutedRestore: Sendable {
  /// An encoded command for the group's log, and the version that the group must have applied.
  /// The command raises the revisions of `histories`, which the backup may not have opened.
  case entry(Bytes, CommandBody, ClusterVersion, histories: [KeyspaceDescriptor])
  case ap(APRestoreStep)

  /// Passes the step to its engine. Returns false if this node has no replica of the group.
  func start(
    in group: GroupID, _ arrival: RequestArrival, timeout: TimeAmount?, _ cp: inout CPEngine,
    _ ap: inout APEngine,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> Bool {
    let caller: Caller = arrival.caller
    switch self {
    case .entry(let command, let body, let version, let histories):
      guard !cp.leads(group) || cp.version(of: group) >= version else {
        outputs.fail(caller, Refusals.notApplied(version, in: group))
        return true
      }
      guard histories.allSatisfy({ cp.openHistory(of: $0, now: turn.now) }) else {
        outputs.fail(caller, Refusals.historyNotOpen)
        return true
      }
      let write = PendingWrite(command, body: body, arrival: arrival.time, timeout: timeout)
      return cp.request(.write(write), of: group, from: caller, in: &turn, &outputs)
    case .ap(let step):
      guard let partition = group.partition else { return false }
      let call = APCall(from: caller, to: partition)
      return ap.restore(step, as: call, now: turn.now, turn.status, &outputs)
    }
  }
}

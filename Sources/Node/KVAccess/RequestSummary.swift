internal import KVBase
internal import KVCommand
internal import KVSaga
internal import KVWire

/// Describes a request for the audit log and for error messages, without keys or values.
struct RequestSummary: Hashable, Sendable {
  let action: String
  let target: String
  let kind: AuditKind

  private init(_ action: String, _ target: String = "", _ kind: AuditKind = .action) {
    self.action = action
    self.target = target
    self.kind = kind
  }

  /// Whether the summary is `ordinary`, as far as that can be told without allocating.
  static func isOrdinary(_ request: Request) -> Bool {
    switch request.body {
    case .read, .watch, .redis: return true
    case .mutate(let command, _):
      if case .mutate(let keyspace, _, _) = command.body { return keyspace != .sagas }
      if case .history(_, let request) = command.body { return action(of: request) == nil }
      guard case .transaction = command.body else { return false }
      return true
    default: return false
    }
  }

  static var sagaRead: Self { Self("saga_read", "", .ordinary) }

  static func of(_ request: Request, _ map: ClusterMap) -> Self {
    switch request.body {
    case .read(let command): of(command, map)
    case .mutate(let command, _): of(command.body, map)
    case .watch(let watch): Self("watch", name(watch.keyspace, map), .ordinary)
    case .redis(let call): Self("redis", name(call.keyspace, map), .ordinary)
    case .map: Self("map", "", .ordinary)
    case .admin(let call): of(call, map)
    }
  }

  private static func of(_ call: AdminCall, _ map: ClusterMap) -> Self {
    let audit = call.descriptor.audit
    return switch audit.subject {
    case nil: Self(audit.action, "", audit.kind)
    case .id(let id): Self(audit.action, Encodings.hexadecimal(id), audit.kind)
    case .attempt(let epoch): Self(audit.action, "attempt \(epoch.rawValue)", audit.kind)
    case .keyspace(let id): Self(audit.action, name(id, map), audit.kind)
    }
  }

  private static func of(_ command: ReadCommand, _ map: ClusterMap) -> Self {
    switch command {
    case .get(let keyspace, _): Self("get", name(keyspace, map), .ordinary)
    case .multiGet(let keyspace, _): Self("multi_get", name(keyspace, map), .ordinary)
    case .scan(let scan) where scan.keyspace == .sagas: Self("saga_list", "", .ordinary)
    case .scan(let scan): Self("scan", name(scan.keyspace, map), .ordinary)
    case .pending(let plain): of(plain, map)
    case .transaction(let transaction): of(.transaction(transaction) as CommandBody, map)
    case .history(let keyspace, _, _): Self("history", name(keyspace, map), .ordinary)
    }
  }

  /// A clause for a denial, if the request needs a grant on a key that it does not name.
  var neededGrant: String {
    switch action {
    case "task_poll", "task_work": "it needs read and write on 'tasks/QUEUE/work'; "
    case "saga_signal": "it needs write on 'signals/STEP'; "
    case "saga_start":
      "it needs read and write on each key, and on 'tasks/QUEUE/submit' for each queue; "
    default: ""
    }
  }

  private static func of(_ body: CommandBody, _ map: ClusterMap) -> Self {
    switch body {
    case .mutate(.sagas, let id, let mutation):
      guard case .put(let put) = mutation, !SagaRequest.isStart(put.value) else {
        return Self("saga_start", "", .ordinary)
      }
      let name: String = id[0..<min(id.count, Limits.sagaIDBytes)].string
      switch try? SagaRequest(decoding: put.value) {
      case .command(let command)?: return Self("saga_\(command)", name)
      case .outside(let request)? where request.queue.kind == .signal:
        return Self("saga_signal", name)
      case .outside(let request)?:
        return Self("task_work", Self.name(request.queue.keyspace, map), .ordinary)
      case .start?, nil: return Self("saga_start", "", .ordinary)
      }
    case .mutate(let keyspace, _, let mutation):
      return Self(mutation.name, name(keyspace, map), .ordinary)
    case .transaction(let transaction):
      return Self("transaction", name(transaction.keyspace, map), .ordinary)
    case .history(let keyspace, let request):
      let action = action(of: request)
      return Self(action ?? "history", name(keyspace, map), action == nil ? .ordinary : .action)
    case .endSession: return Self("end_session", "", .ordinary)
    case .meta(let command): return of(command, map)
    case .dropKeyspaceRecords, .expireSessions, .saga, .version, .digestState, .quarantine,
      .backupHold,
      .backupRelease, .restore, .expireDue, .expireDueWithHistory, .sweep, .expire, .raiseVersions,
      .openHistory, .raiseRevisions, .redis, .begin, .twoPhase, .stage:
      return Self("internal_command")
    }
  }

  private static func action(of request: HistoryRequest) -> String? {
    switch request {
    case .compact: "history_compact"
    case .beginImport: "history_import"
    default: nil
    }
  }

  private static func of(_ command: MetaCommand, _ map: ClusterMap) -> Self {
    switch command {
    case .createKeyspace(let name, _, _), .createPinnedKeyspace(let name),
      .createHistoryKeyspace(let name, _):
      Self("keyspace_create", name)
    case .dropKeyspace(let name): Self("keyspace_drop", name)
    case .setSloppy(let name, let isOn):
      Self("keyspace_set", "\(name) sloppy \(isOn ? "on" : "off")")
    case .setDefaultLevel(let name, let level): Self("keyspace_set", "\(name) \(level.name)")
    case .setReplication(let factor): Self("replication_set", "\(factor)")
    case .recordBackup: Self("backup_finish")
    case .addMember(let member): Self("member_add", "node \(member.node.rawValue)")
    case .removeMember(let node): Self("member_remove", "node \(node.rawValue)")
    case .replaceMember(let node, _): Self("member_replace", "node \(node.rawValue)")
    case .drainMember(let node): Self("member_drain", "node \(node.rawValue)")
    case .undrainMember(let node): Self("member_undrain", "node \(node.rawValue)")
    case .setZone(let node, let zone): Self("member_zone", "node \(node.rawValue) zone \(zone)")
    case .preferLeaders: Self("leaders_prefer")
    case .gatherLeaders(let node): Self("leaders_gather", "node \(node.rawValue)")
    case .gatherLeadersInZone(let zone, _): Self("leaders_gather", "zone \(zone)")
    case .pauseMoves(let isPaused): Self(isPaused ? "moves_pause" : "moves_resume")
    case .limitMoves: Self("moves_limit")
    case .abortMoves: Self("moves_abort")
    case .access(let change): of(change, map)
    case .registerMember, .abortMove, .move, .advanceMove, .completeMove, .deleteMember, .bootstrap,
      .unlistHolder:
      Self("internal_command")
    }
  }

  private static func of(_ command: AccessCommand, _ map: ClusterMap) -> Self {
    switch command {
    case .setEnabled(let isEnabled): Self(isEnabled ? "auth_enable" : "auth_disable")
    case .addUser(let user):
      Self(
        "user_add",
        target(
          user.name,
          user.roles.map { "role \($0)" }
            + user.tokens.map { "token \(Encodings.hexadecimal($0.id))" }
            + describe(user.grants, map)))
    case .removeUser(let name): Self("user_remove", name)
    case .addToken(let name, let token):
      Self("token_add", "\(name): \(Encodings.hexadecimal(token.id))")
    case .revokeToken(let name, let id):
      Self("token_revoke", "\(name): \(Encodings.hexadecimal(id))")
    case .addRole(let name): Self("role_add", name)
    case .removeRole(let name): Self("role_remove", name)
    case .assignRole(let name, let role): Self("role_assign", "\(name): \(role)")
    case .unassignRole(let name, let role): Self("role_unassign", "\(name): \(role)")
    case .grant(let name, let grants): Self("grant", target(name, describe(grants, map)))
    case .revoke(let name, let grants): Self("revoke", target(name, describe(grants, map)))
    case .limitRate(let name, let rate): Self("rate_limit", "\(name): \(rate)")
    case .allowScripts(let name, let isAllowed):
      Self(isAllowed ? "scripts_allow" : "scripts_deny", name)
    }
  }

  private static func target(_ name: String, _ details: [String]) -> String {
    details.isEmpty ? name : "\(name): \(details.joined(separator: ", "))"
  }

  /// Leaves out the prefixes, because a prefix can be a whole key.
  private static func describe(_ grants: [Grant], _ map: ClusterMap) -> [String] {
    grants.map { grant in
      "\(grant.permission) \(grant.keyspace.map { name($0, map) } ?? "*")"
        + (grant.prefix.isEmpty ? "" : " (prefix)")
    }
  }

  private static func name(_ id: KeyspaceID, _ map: ClusterMap) -> String {
    map.keyspace(id)?.name ?? "keyspace \(id.rawValue)"
  }
}

internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVSaga
internal import KVWire

/// The requests that a client may send. All authorization rules are here or in an
/// `AdminDescriptor`, and Sources/Node/KVAccess/README.md explains them.
///
/// No switch has a `default`, so a new kind of request does not compile until it has a rule.
struct Permissions: Hashable, Sendable {
  var isAdmin = false
  var mayMonitor = false
  var grants: [Grant] = []
  /// The user whose idempotency keys the client may use.
  var user = Bytes()

  static var unrestricted: Permissions { Permissions(isAdmin: true, mayMonitor: true) }

  /// Whether these permissions allow everything that `other` allows.
  func includes(_ other: Permissions) -> Bool {
    guard !isAdmin, self != other else { return true }
    return !other.isAdmin && (mayMonitor || !other.mayMonitor)
      && other.grants.allSatisfy { old in
        grants.contains { $0.matches(old.permission, old.keyspace, old.prefix) }
      }
  }

  /// A read of saga records must also pass `permits(sagaRecords:)` when its result is known.
  ///
  /// - Parameter sets: The set keyspaces, in which each write reports whether it found the member.
  func permits(_ request: Request, sets: [KeyspaceID] = []) -> Bool {
    if !sets.isEmpty, case .mutate(let command, _) = request.body,
      case .mutate(let keyspace, let key, _) = command.body, sets.contains(keyspace),
      !has(.read, keyspace, key)
    {
      return false
    }
    return switch request.body {
    case .read(let command): permits(command)
    case .mutate(let command, _): permits(command.body)
    case .watch(let watch): has(.read, watch.keyspace, watch.range)
    // The executor checks each key (`rights`).
    case .redis(let call): hasAny(.read, call.keyspace) || hasAny(.write, call.keyspace)
    case .map: true
    case .admin(.tasks(let poll)): mayServe(poll.queue)
    case .admin(let call):
      switch call.descriptor.permission {
      case .user: true
      case .monitor: mayMonitor
      case .admin: isAdmin
      }
    }
  }

  var usageRights: UsageRights {
    UsageRights(mayMonitor: mayMonitor, grants: isAdmin ? [Grant(.read, nil)] : grants)
  }

  // MARK: Reads

  private func permits(_ command: ReadCommand) -> Bool {
    switch command {
    case .get(let keyspace, let key): keyspace == .sagas || has(.read, keyspace, key)
    case .multiGet(let keyspace, let keys):
      keyspace == .sagas || keys.allSatisfy { has(.read, keyspace, $0) }
    case .scan(let scan): has(.read, scan.keyspace, KeyRange(from: scan.from, to: scan.to))
    case .transaction(let transaction): permits(transaction)
    case .history(let keyspace, let request, _): isAdmin || permits(request, keyspace)
    case .pending(let plain): permits(plain)
    }
  }

  /// A saga's record contains the keys, values and results of all its steps.
  func permits(sagaRecords result: ReadResult) -> Bool {
    guard !isAdmin else { return true }
    func isReadable(_ record: Record?) -> Bool {
      guard let record else { return true }
      guard let steps = try? SagaRecord(decoding: record.value).operations else { return false }
      // The permission to send a signal is not the starter's, so a signal needs none to be read.
      return !steps.isEmpty
        && steps.allSatisfy {
          $0.isSignal ? hasAny(.read, $0.keyspace) : has(.read, $0.keyspace, $0.key)
        }
    }
    return switch result {
    case .record(let record): isReadable(record)
    case .records(let records): records.allSatisfy(isReadable)
    case .page, .transaction: false
    case .keyspaceDropped, .tooLarge: true
    }
  }

  // MARK: Commands

  private func permits(_ body: CommandBody) -> Bool {
    switch body {
    case .mutate(.sagas, _, let mutation): isAdmin || permits(saga: mutation)
    case .mutate(let keyspace, let key, let mutation): permits(mutation, keyspace, key)
    case .transaction(let transaction): permits(transaction)
    case .history(let keyspace, let request): isAdmin || permits(request, keyspace)
    case .endSession: true
    case .meta(let command): permits(command)
    case .dropKeyspaceRecords, .expireSessions, .saga, .version, .digestState, .quarantine,
      .backupHold,
      .backupRelease, .restore, .expireDue, .expireDueWithHistory, .sweep, .expire, .raiseVersions,
      .openHistory, .raiseRevisions, .redis, .begin, .twoPhase, .stage:
      false
    }
  }

  private func permits(_ mutation: KeyMutation, _ keyspace: KeyspaceID, _ key: Bytes) -> Bool {
    has(.write, keyspace, key) && (!Self.revealsValue(mutation) || has(.read, keyspace, key))
  }

  /// Whether the mutation's result depends on the key's current value or version.
  private static func revealsValue(_ mutation: KeyMutation) -> Bool {
    switch mutation {
    case .put(let put): put.condition != .always
    case .delete(let delete): delete.condition != .always
    case .add, .append: true
    }
  }

  private func permits(_ command: MetaCommand) -> Bool {
    switch command {
    case .createKeyspace, .dropKeyspace, .addMember, .removeMember, .replaceMember, .drainMember,
      .undrainMember, .preferLeaders, .gatherLeaders, .pauseMoves, .limitMoves, .abortMoves,
      .access, .gatherLeadersInZone, .setZone,
      .createPinnedKeyspace, .createHistoryKeyspace, .setDefaultLevel, .setSloppy, .setReplication,
      .recordBackup:
      isAdmin
    case .registerMember, .abortMove, .move, .advanceMove, .completeMove, .deleteMember, .bootstrap,
      .unlistHolder:
      false
    }
  }

  private func permits(saga mutation: KeyMutation) -> Bool {
    guard case .put(let put) = mutation, let request = try? SagaRequest(decoding: put.value) else {
      return false
    }
    switch request {
    case .start(let plan):
      // A plan's keys are final. Templates only compute values, and a compensation changes the key
      // of its own step.
      let steps = plan.steps.prefix(AccessFault.sagaStepsUnchecked.isPlanted ? 1 : .max)
      return !steps.isEmpty && steps.allSatisfy(mayStart)
    // The apply rule compares the user with the saga's starter.
    case .command(let command):
      return command == .abort && grants.contains { $0.permission == .write }
    case .outside(let outside): return mayServe(outside.queue)
    }
  }

  private func mayStart(_ step: SagaOperation) -> Bool {
    if step.isSignal { return hasAny(.write, step.keyspace) }
    let undo: [Bytes] = step.outside?.undoQueue == nil ? [] : [step.queue(isUndo: true).submitKey]
    return ([step.key] + undo).allSatisfy {
      has(.read, step.keyspace, $0) && has(.write, step.keyspace, $0)
    }
  }

  /// Whether the client may work on the tasks of a queue, or send its signal.
  private func mayServe(_ queue: SagaQueue) -> Bool {
    has(.write, queue.keyspace, queue.workKey)
      && (queue.kind == .signal || has(.read, queue.keyspace, queue.workKey))
  }

  // MARK: Transactions

  /// Both branches are checked, because the branch that runs is not known before the proposal.
  private func permits(_ transaction: Transaction) -> Bool {
    let keyspace = transaction.keyspace
    if let id = transaction.idempotencyKey {
      // A claim names no record, but takes space in the keyspace.
      guard id.user == user, hasAny(.write, keyspace) else { return false }
    }
    return transaction.comparisons.allSatisfy { has(.read, keyspace, $0.key) }
      && transaction.then.allSatisfy { permits($0, keyspace) }
      && transaction.otherwise.allSatisfy { permits($0, keyspace) }
  }

  private func permits(_ operation: TransactionOperation, _ keyspace: KeyspaceID) -> Bool {
    switch operation {
    case .get(let key): has(.read, keyspace, key)
    case .range(let range, _, _, _): has(.read, keyspace, range)
    case .mutate(let key, let mutation, let lifetime):
      permits(mutation, keyspace, key) && permits(lifetime, keyspace)
    // The results of these two operations count the records that exist.
    case .deleteRange(let range): has(.write, keyspace, range) && has(.read, keyspace, range)
    case .setLifetime(let key, let lifetime):
      has(.write, keyspace, key) && has(.read, keyspace, key) && permits(lifetime, keyspace)
    // A grant that covers the anchor also covers the member's key, which starts with it.
    case .grantLease(let anchor, _, _): has(.write, keyspace, anchor)
    case .renewLease(let lease), .revokeLease(let lease): has(.write, keyspace, lease.anchor)
    case .readLease(let lease): has(.read, keyspace, lease.anchor)
    }
  }

  private func permits(_ lifetime: Lifetime, _ keyspace: KeyspaceID) -> Bool {
    switch lifetime {
    case .lease(let lease): has(.write, keyspace, lease.anchor)
    case .standard, .keep, .permanent, .timeToLive, .timeToLiveIfNone, .until: true
    }
  }

  // MARK: History keyspaces

  private func permits(_ request: HistoryRequest, _ keyspace: KeyspaceID) -> Bool {
    var isTenant: Bool { hasAny(.read, keyspace) || hasAny(.write, keyspace) }
    return switch request {
    case .operation(let operation): isTenant && operation.allSatisfy { permits($0, keyspace) }
    case .head, .size: mayMonitor || isTenant
    case .changes(let range, _, _): has(.read, keyspace, range)
    case .versions(let key, _, _): has(.read, keyspace, key)
    case .compact: has(.write, keyspace, Bytes())
    case .grant, .renew: hasAny(.write, keyspace)
    // A grant that covers a prefix as a key also covers all keys with that prefix.
    case .revoke(_, let prefixes):
      !prefixes.isEmpty && prefixes.allSatisfy { has(.write, keyspace, $0) }
    case .lease(_, let prefixes):
      isTenant && (prefixes ?? []).allSatisfy { has(.read, keyspace, $0) }
    case .leases: isTenant
    case .beginImport, .load, .finishImport: isAdmin
    }
  }

  /// As in etcd, a write needs read permission only if it returns records.
  private func permits(_ operation: RevisionOperation, _ keyspace: KeyspaceID) -> Bool {
    func may(_ permission: Grant.Permission, _ keys: KeySelector) -> Bool {
      switch keys {
      case .key(let key): has(permission, keyspace, key)
      case .range(let range): has(permission, keyspace, range)
      }
    }
    return switch operation {
    case .range(let query): may(.read, query.keys)
    case .put(let key, _, _, let reads): may(.write, .key(key)) && (!reads || may(.read, .key(key)))
    case .delete(let keys, let reads): may(.write, keys) && (!reads || may(.read, keys))
    case .transaction(let comparisons, _, _): comparisons.allSatisfy { may(.read, $0.keys) }
    }
  }

  // MARK: Grants

  private func hasAny(_ permission: Grant.Permission, _ keyspace: KeyspaceID) -> Bool {
    isAdmin || grants.contains { $0.covers(permission, keyspace, $0.prefix) }
  }

  /// One grant must cover the whole range.
  private func has(_ permission: Grant.Permission, _ keyspace: KeyspaceID, _ range: KeyRange)
    -> Bool
  {
    isAdmin
      || grants.contains {
        $0.covers(permission, keyspace, range.from) && $0.extends(to: range.to)
      }
  }

  private func has(_ permission: Grant.Permission, _ keyspace: KeyspaceID, _ key: Bytes) -> Bool {
    isAdmin || grants.contains { $0.covers(permission, keyspace, key) }
  }
}

extension Grant {
  /// An `id` of `nil` stands for a keyspace that only a grant on all keyspaces includes.
  func applies(_ wanted: Permission, in id: KeyspaceID?) -> Bool {
    permission == wanted && (keyspace == nil || keyspace == id)
  }

  func matches(_ wanted: Permission, _ id: KeyspaceID?, _ key: Bytes) -> Bool {
    applies(wanted, in: id) && key.hasPrefix(prefix)
  }

  /// No grant covers an internal keyspace.
  fileprivate func covers(_ wanted: Permission, _ id: KeyspaceID, _ key: Bytes) -> Bool {
    id >= .default && !id.isInternal && matches(wanted, id, key)
  }

  /// Whether a range that starts within the prefix also ends within it. `end` is exclusive, and
  /// `nil` stands for the end of the keyspace.
  fileprivate func extends(to end: Bytes?) -> Bool {
    if let end, end.hasPrefix(prefix) { return true }
    return end == KeyOrder.end(ofPrefix: prefix)
  }
}

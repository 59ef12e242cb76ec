internal import KVBase
internal import KVCommand
internal import KVWire

/// Takes a keyspace out of service, so that a staged one can replace it. See
/// Sources/Client/KVBackupClient/Restores/README.md.
struct KeyspaceSwap: Sendable {
  /// The replaced keyspace has reached the version of the restored records during their load.
  struct VersionsOvertaken: Error {
    /// How far it has passed that version. Its whole rise may include a jump to the clock.
    let overshoot: UInt64
  }

  let target: RestoreAttempt
  let old: KeyspaceDescriptor
  let successor: KeyspaceID
  /// Whether the swap requires that the keyspace has no record and no trace of a write.
  let isTakeover: Bool

  /// Returns the highest version that the keyspace can have issued so far.
  func inspect() async throws -> UInt64 { try await send(.inspect(old.id)) }

  /// Returns the highest version that the keyspace has issued. It issues no other one unless the
  /// restore is aborted.
  func fence() async throws -> UInt64 {
    let cluster = target.cluster
    try await cluster.send(.entry(RestoreEntry(target.id, .beginSwap)), to: .meta)
    if old.mode == .ap { try await cluster.awaitMapOnReachableNodes() }
    if isTakeover, !SwapFault.takeoverDiscardsWrite.isPlanted {
      _ = try await send(.fence(KeyspaceFence(old.id, successor: successor, refusesReads: false)))
      // The group accepts no write any more, so this result is final.
      guard try await cluster.isEmpty(old) else { throw OperatorError(nameTaken: old.name) }
    }
    return try await send(.fence(KeyspaceFence(old.id, successor: successor, refusesReads: true)))
  }

  private func send(_ step: RestoreEntry.Step) async throws -> UInt64 {
    let results = try await RestoreAttempt.each(target.groups(of: old)) {
      try await target.send(step, to: $0)
    }
    var highest: UInt64 = 0
    for case .transaction(let state) in results {
      guard state.succeeded || !isTakeover else { throw OperatorError(nameTaken: old.name) }
      highest = max(highest, state.version.rawValue)
    }
    return highest
  }
}

extension OperatorError {
  /// The limit is `HostLimits.swapTimeout`.
  static let swapAborted = OperatorError(
    interruptedBy: "the swap has exceeded its limit of 10 s, or another command has ended it")

  init(nameTaken name: String) {
    self = .failed(
      .alreadyExists,
      "keyspace '\(name)' already exists: give a free name with --as, drop the keyspace, "
        + "or discard its contents with --replace")
  }
}

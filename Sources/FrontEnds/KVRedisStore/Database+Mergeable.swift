internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVFrontEnd
internal import KVLeaderless
internal import KVRedisCommands
internal import KVWire

/// The requests that `CounterDatabase` and `SetDatabase` share.
extension Database {
  /// Sends a write once, and returns its `APReceipt.result`.
  func merge(_ mutation: KeyMutation, into key: Bytes) async throws(StoreError) -> Int64 {
    let outcome: Outcome = try await requests.send(.mutate(key: key, mutation), in: layout.keyspace)
    recordWrite(outcome)
    if case .stored(let receipt) = outcome, let result: Int64 = receipt.result { return result }
    guard case .rejected(let failure) = outcome else {
      throw unknownOutcome(KVError(outcome).message(forLevels: []))
    }
    guard failure.code == .outOfRange else { throw StoreError(withoutEffect: outcome) }
    throw StoreError(errorReply: CommandError.overflow.message)
  }

  /// Writes each key separately, and counts those that have existed. A partial change is `UNKNOWN`.
  func countFound(
    _ keys: [Bytes], _ write: @escaping @Sendable (Bytes) async throws(StoreError) -> Bool
  ) async throws(StoreError) -> Int {
    let (found, errors) = await ConcurrentCalls.run(keys, write)
    let failure = ConcurrentCalls.failure(among: errors, confirmed: found.count) {
      $0.cause == .unknownOutcome
    }
    guard let (error, mayHaveEffect) = failure else { return found.count { $0 } }
    guard mayHaveEffect, error.cause != .unknownOutcome else { throw error }
    throw unknownOutcome(
      "only \(found.count) of \(keys.count) writes were made; repeat the command to complete it"
        + " (\(error.message.prefix { $0 != ";" }))")
  }

  func values(of keys: [Bytes]) async throws(StoreError) -> [Bytes?] {
    let outcome: Outcome = try await read(.multiGet(keys: keys))
    guard case .valuesOfKeys(let found, _) = outcome else {
      throw StoreError(withoutEffect: outcome)
    }
    return found.map { $0.values.last.map { $0.value ?? Bytes() } }
  }

  /// The nodes check each request too, but a command must not fail after its first writes.
  func require(_ permissions: [Grant.Permission], for keys: [Bytes]) throws(StoreError) {
    let user: FrontEndUser = requests.caller.user
    for permission in permissions {
      let prefixes: [Bytes] = user.prefixes(permission, inKeyspaceNamed: layout.keyspace.name)
      for key in keys where !prefixes.contains(where: key.hasPrefix) {
        throw StoreError(errorReply: CommandError.denied(permission, key, user: user.name).message)
      }
    }
  }
}

extension DatabaseLayout {
  var hasSets: Bool { keyspace.apSettings.conflict == .set }
  /// The `TYPE` of all keys, unless the leaders execute the commands.
  var onlyType: String { hasSets ? "set" : "string" }

  /// The type belongs to the keyspace, so `WRONGTYPE` does not depend on whether the key exists.
  func unsupported(_ spec: CommandSpec, use supported: String) -> StoreError {
    let type: String? = CommandTable.requiredType(of: spec)
    let isWrongType: Bool = type != nil && type != onlyType
    let condition: String =
      isWrongType
      ? "Operation against a key holding the wrong kind of value"
      : "unsupported command '\(spec.name)'"
    return StoreError(
      .keyspace, isWrongType ? .wrongType : .generic,
      "\(condition): the ap keyspace '\(keyspace.name)' holds only"
        + " \(keyspace.apSettings.conflict.name)s; use \(supported)")
  }
}

extension StoreError {
  static func checkMergeable(count: Int, of items: String) throws(StoreError) {
    guard count > StoreLimits.mergeableItems else { return }
    throw Self(
      .keyspace, .generic,
      "too many \(items) for one command in an ap keyspace: \(count) (limit"
        + " \(StoreLimits.mergeableItems)); use several commands")
  }
}

internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVLeaderless
internal import KVLoop
internal import KVRESP
internal import KVRedisCommands
internal import KVWire

/// Runs the commands that an ap keyspace supports: reads of one key, a plain SET, and DEL of one
/// key. They have the consistency of the keyspace's default level.
struct APCommands {
  let database: Database

  func run(_ command: DataCommand) async throws(StoreError) -> RESPValue {
    switch command {
    case .set(let key, let value, .always, .permanent, .status):
      _ = try await database.write(.mutate(key: key, .put(value: value)))
      return .ok
    case .set(let key, let value, .always, .after(let milliseconds), .status):
      _ = try await database.write(
        .mutate(key: key, .put(value: value)), timeToLive: .milliseconds(milliseconds))
      return .ok
    case .delete(let keys) where keys.count == 1:
      var view = try await read(keys[0])
      // The read may have missed a value, so the key is deleted in any case.
      _ = try await database.write(.mutate(key: keys[0], .delete()))
      return view.evaluate(command)
    case _ where !command.isWrite && command.keys.count == 1:
      var view = try await read(command.keys[0])
      return view.evaluate(command)
    default:
      throw database.layout.needsConsensus(
        command.keys.count > 1 ? "a command on several keys" : "a write that depends on the key")
    }
  }

  private func read(_ key: Bytes) async throws(StoreError) -> KeyView {
    let outcome = try await database.read(.get(key: key))
    guard case .values(let found, _) = outcome else { throw StoreError(withoutEffect: outcome) }
    let now = SystemClock.wallMilliseconds()
    var view = KeyView(wallMilliseconds: now)
    guard let latest = found.values.last else { return view }
    let deadline = latest.expiry.milliseconds
    let remaining = latest.expiry == .zero ? nil : max(1, deadline - min(deadline, now))
    view.load(key, KeyView.Entry(value: latest.value ?? Bytes(), remainingMilliseconds: remaining))
    return view
  }
}

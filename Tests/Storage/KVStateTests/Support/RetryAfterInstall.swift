import KVBase
import KVCommand
import KVState

/// Returns whether a retry on a replica that installed a snapshot gets the first attempt's result
/// and has no second effect.
func retryCountsOnceAfterInstall() throws -> Bool {
  let group = GroupID(4)
  let client = ClientID(createdMilliseconds: 50, random: 3)
  let increment = CommandBody.mutate(
    keyspace: .default, key: "n", .add(delta: 1, minimum: 0, maximum: .max))
  let source = StateMachines(store: MemoryState())
  try source.createGroup(group)
  var log = StateTestLog(group)
  let stamp = SessionStamp(client: client, sequence: 1, lowestUnacknowledged: 1)
  let first = try source.apply(increment, stamp, to: &log)
  let target = StateMachines(store: MemoryState())
  try target.install(source.snapshot(group), group, Generation(2))
  log.append(increment, stamp)
  let request = log.request(after: LogIndex(1), generation: Generation(2))
  let second = try target.apply([request])[0].results[0]
  return try first == second && target.get(group, "n")?.value == "1"
}

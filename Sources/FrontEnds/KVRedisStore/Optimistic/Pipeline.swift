internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVRESP
internal import KVRedisCommands

/// Runs the first commands of a pipeline in a cp keyspace, as one atomic request.
///
/// The commands of a batch are independent, so the failure of one must not fail another. A batch
/// that is known to have had no effect is therefore run again with fewer commands.
struct Pipeline {
  let database: Database

  /// Returns the replies of at least one command. A thrown error is the first command's reply.
  func run(_ commands: ArraySlice<DataCommand>) async throws(StoreError) -> [RESPValue] {
    var commands = try leadingCommandsOfOnePartition(commands)
    while true {
      var attempted = 1
      do throws(StoreError) {
        guard let first = commands.first else { return [] }
        guard first.isWrite else { return try await read(commands, attempted: &attempted) }
        var batch = WriteBatch()
        for command in commands { guard batch.add(command) else { break } }
        guard batch.count > 0 else { return try await runAlone(first) }
        attempted = batch.count
        switch try await batch.run(in: database) {
        case .applied(let replies): return replies
        case .failed(position: 0, let reply): return [reply]
        // The failure depends on the earlier commands, whose writes were discarded.
        case .failed(let position, _): commands = commands.prefix(position)
        }
      } catch {
        switch error.cause {
        case .unknownOutcome: return Array(repeating: error.reply, count: attempted)
        case .tooLarge where attempted > 1: commands = commands.prefix(attempted / 2)
        case .refused where attempted > 1: commands = commands.prefix(1)
        default: throw error
        }
      }
    }
  }

  private func leadingCommandsOfOnePartition(_ commands: ArraySlice<DataCommand>)
    throws(StoreError) -> ArraySlice<DataCommand>
  {
    let layout = database.layout
    let commands = commands.prefix(TransactionLimits.operations)
    guard layout.keyspace.pinnedPartition == nil, let keys = commands.first?.keys else {
      return commands
    }
    try layout.requireOnePartition(keys)
    let partition = layout.partition(of: keys[0])
    return commands.prefix { layout.holds($0.keys, in: partition) }
  }

  private func runAlone(_ command: DataCommand) async throws(StoreError) -> [RESPValue] {
    guard case .expire(let key, .after(let milliseconds), []) = command else {
      return try await OptimisticTransaction([command], in: database).run() ?? []
    }
    // Appending nothing changes the version, so that WATCH and other commands notice the change.
    let lifetime = Lifetime.timeToLive(milliseconds: milliseconds)
    let exists = try await database.commit(
      Transaction(
        comparisons: [Comparison(key, .notEqual, .version(.zero))],
        then: [.mutate(key, .append(suffix: Bytes()), lifetime)]))
    return [.integer(exists ? 1 : 0)]
  }

  private func read(_ commands: ArraySlice<DataCommand>, attempted: inout Int)
    async throws(StoreError) -> [RESPValue]
  {
    let reads = commands.prefix { !$0.isWrite }
    if reads.count == 1, case .get(let key)? = reads.first {
      let outcome = try await database.read(.get(key: key))
      guard case .record(let record, _) = outcome else { throw StoreError(withoutEffect: outcome) }
      return [record.map { .bulk($0.value) } ?? .null]
    }
    var list = KeyList()
    var count = 0
    for command in reads {
      let keys = command.keys
      guard count == 0 || list.keys.count + keys.count <= TransactionLimits.operations else {
        break
      }
      for key in keys { list.add(key) }
      count += 1
    }
    attempted = count
    let batch = reads.prefix(count)
    var view = try await Snapshot.read(list.keys, Snapshot.Needs(batch), from: database)
      .view(in: database.layout)
    var replies = [RESPValue]()
    var bytes = 0
    for command in batch {
      let reply = view.evaluate(command)
      bytes += reply.valueBytes
      guard bytes <= StoreLimits.replyBytes else { break }
      replies.append(reply)
    }
    return replies.isEmpty ? [StoreError.replyTooLarge.reply] : replies
  }
}

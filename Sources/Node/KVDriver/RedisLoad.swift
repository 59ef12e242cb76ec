internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRedisCommands

/// Passes executed Redis commands to the `LoadSampler`. Only a selected command is parsed.
enum RedisLoad {
  /// A command counts once, for its first key.
  static func count(
    _ job: RedisJob, _ outcome: RedisJob.Outcome, into load: inout LoadSampler, now: Instant
  ) {
    guard let partition = job.group.partition else { return }
    for at in outcome.results.indices {
      let kind = job.calls[at].kind
      guard kind != .confirmation, kind != .summary,
        case .redis(let result)? = outcome.results[at], result.status == .done
      else { continue }
      var (commands, replies) = (ByteReader(job.calls[at].commands), ByteReader(result.replies))
      // The commands without a reply have not run, and arrive again in a later call.
      while !replies.isAtEnd, skipItem(&replies) {
        guard load.selects(now: now) else {
          var remaining = (try? commands.read(UInt32.self)) ?? 0
          while remaining > 0, skipItem(&commands) { remaining -= 1 }
          continue
        }
        guard let arguments = try? RedisCall.arguments(from: &commands),
          let spec = try? CommandTable.resolve(arguments)
        else { continue }
        let key = spec.keys(in: arguments).first ?? Bytes()
        load.add(key, in: job.calls[at].keyspace, partition, isWrite: spec.isWrite)
      }
    }
  }

  private static func skipItem(_ reader: inout ByteReader) -> Bool {
    (try? reader.readSized(limit: .max, what: "item")) != nil
  }
}

internal import KVBase
internal import KVCommand

/// The outcome of an entry's reads. The group's state has not changed yet.
enum Preparation {
  case ready
  /// A read would block.
  case parked(PreparedEntry.Obstacle)
  /// The prepared effects are a step of a large write. `remainder` is the cursor of the next one.
  case step(remainder: Bytes)
}

/// The outcome of executing an entry. A client session keeps only a `result`.
enum Execution {
  case result(CommandResult)
  /// The command met a lock or lacked its staged parts. It had no effect, and a retry can run.
  case retryableRefusal
  /// The entry has started a transaction across partitions, whose last entry has the result.
  case repliesLater

  /// The entry's element of `ApplyResult.results`.
  var reported: CommandResult {
    switch self {
    case .result(let result): result
    case .retryableRefusal, .repliesLater: .busy
    }
  }
}

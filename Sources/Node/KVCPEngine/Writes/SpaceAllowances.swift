internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft

/// Divides a leader's spare disk space among a group's unapplied entries that may copy many records
/// into a history. See Sources/Storage/KVState/History/README.md.
struct SpaceAllowances: Sendable {
  /// Has at most one element for each pending proposal.
  private var granted: [(index: LogIndex, bytes: UInt64)] = []

  /// Returns the command with its `Command.spaceAllowance`, if it needs one. The command must be
  /// the replica's next proposal.
  @inline(never) mutating func add(
    to encoded: Bytes, from spareBytes: UInt64, on replica: borrowing RaftReplica
  ) -> Bytes {
    guard Command.takesAllowance(inEncoded: encoded), var command = try? Command(decoding: encoded)
    else { return encoded }
    if case .history(_, let request) = command.body, !Self.mayBeLarge(request) { return encoded }
    let applied = replica.appliedIndex
    let index = replica.raft.lastIndex.next
    granted.removeAll { $0.index <= applied || $0.index >= index }
    let rest = granted.reduce(spareBytes) { $0 - min($0, $1.bytes) }
    // Even a single entry leaves half, for other groups and for data that is not flushed yet.
    let bytes = rest / UInt64(granted.count + 2)
    granted.append((index, bytes))
    command.spaceAllowance = bytes
    var writer = ByteWriter(capacity: encoded.count + 16)
    command.encode(into: &writer)
    return writer.take()
  }

  /// The disk need not be full, and etcd's error has no room for the cause.
  @inline(never) func logRefusal(
    at index: LogIndex, in group: GroupID, _ outputs: inout NodeOutputs
  ) {
    guard let bytes = granted.first(where: { $0.index == index })?.bytes else { return }
    let text =
      "\(Refusals.name(of: group)) refused a delete or revocation that needs more than "
      + "\(bytes >> 20) MiB, its share of the free space above the reserve: "
      + HistoryRefusal.noSpace.text
    outputs.events.append(.note(.warning, text))
  }

  /// Whether the request can replace more than `HistoryLimits.replacedBytes`.
  private static func mayBeLarge(_ request: HistoryRequest) -> Bool {
    guard case .operation(let operation) = request, !request.scans else { return request.scans }
    var bytes = 0
    return !operation.allSatisfy { _ in
      bytes += Limits.keyBytes + HistoryLimits.valueBytes
      return bytes <= HistoryLimits.replacedBytes
    }
  }
}

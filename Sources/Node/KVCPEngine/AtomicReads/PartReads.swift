internal import KVBase
internal import KVCommand
internal import KVNodeContract

/// Runs the messages of both rounds of atomic reads as ordinary linearizable reads of their groups.
/// Such a read has a caller without a connection, and its outcome becomes a message. The reads
/// count against the `ReadBudget`, which also bounds this table.
struct PartReads: Sendable {
  struct Open: Sendable {
    let message: AtomicReadMessage
    let partition: PartitionID

    fileprivate var name: Name {
      let isCheck: Bool = if case .check = message.step { true } else { false }
      return Name(attempt: message.attempt, partition: partition, isCheck: isCheck)
    }
  }

  fileprivate struct Name: Hashable, Sendable {
    let attempt: RunID
    let partition: PartitionID
    let isCheck: Bool
  }

  static var connection: ConnectionID { ConnectionID(.max) }

  /// These two are used only for lookups, never iterated.
  private var open: [UInt32: Open] = [:]
  private var names: Set<Name> = []
  private var lastStream: UInt32 = 0

  subscript(caller: Caller) -> Open? {
    caller.connection == Self.connection ? open[caller.stream] : nil
  }

  /// Returns `nil` if the read of an earlier copy of the message is still open.
  mutating func begin(_ message: AtomicReadMessage, in partition: PartitionID) -> Caller? {
    let part: Open = Open(message: message, partition: partition)
    guard names.insert(part.name).inserted else { return nil }
    lastStream &+= 1
    open[lastStream] = part
    return Caller(connection: Self.connection, stream: lastStream)
  }

  mutating func finish(_ caller: Caller) -> Open? {
    guard let part: Open = open.removeValue(forKey: caller.stream) else { return nil }
    names.remove(part.name)
    return part
  }
}

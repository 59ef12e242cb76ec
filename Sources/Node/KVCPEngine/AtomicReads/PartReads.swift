internal import KVBase
internal import KVCommand

/// The messages of atomic reads that are running as ordinary linearizable reads of their groups
/// (`ReadOrigin.part`). The reads count against the `ReadBudget`, which also bounds this table.
struct PartReads: Sendable {
  struct Number: Hashable, Sendable {
    fileprivate let rawValue: UInt64
  }

  struct Open: Sendable {
    let message: AtomicReadMessage
    let partition: PartitionID

    fileprivate var name: Name {
      let isCheck: Bool = if case .check = message.step { true } else { false }
      return Name(
        attempt: message.attempt, partition: partition, check: isCheck ? message.round : nil)
    }
  }

  fileprivate struct Name: Hashable, Sendable {
    let attempt: RunID
    let partition: PartitionID
    let check: UInt8?
  }

  /// These two are used only for lookups, never iterated.
  private var open: [Number: Open] = [:]
  private var names: Set<Name> = []
  private var lastNumber: UInt64 = 0

  subscript(number: Number) -> Open? { open[number] }

  /// Returns `nil` if the read of an earlier copy of the message is still open.
  mutating func begin(_ message: AtomicReadMessage, in partition: PartitionID) -> Number? {
    let part = Open(message: message, partition: partition)
    guard names.insert(part.name).inserted else { return nil }
    lastNumber += 1
    let number = Number(rawValue: lastNumber)
    open[number] = part
    return number
  }

  /// Each read ends exactly once, with a result or a failure.
  mutating func finish(_ number: Number) -> Open {
    guard let part: Open = open.removeValue(forKey: number) else {
      preconditionFailure("part \(number.rawValue) of \(lastNumber) has already ended")
    }
    names.remove(part.name)
    return part
  }
}

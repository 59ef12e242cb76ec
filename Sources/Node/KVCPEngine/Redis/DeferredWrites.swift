internal import KVBase
internal import KVCommand
internal import KVNodeContract

/// The writes that wait for the end of a Redis job, in the order of their arrival.
struct DeferredWrites: Sendable {
  enum Write: Sendable {
    case command(Bytes, Caller)
    case `internal`(CommandBody)
  }

  private var writes: [Write] = []
  /// The size of the clients' commands.
  private(set) var bytes = 0

  var isEmpty: Bool { writes.isEmpty }

  /// Returns false if there is no room, not even in the `LeaseReserve`.
  mutating func add(_ command: Bytes, of caller: Caller, within limits: UncommittedBytes) -> Bool {
    guard
      writes.count < CPLimits.heldWrites && !limits.isFull
        || writes.count < CPLimits.heldWrites + CPLimits.reservedProposals
          && !limits.isReserveFull && LeaseReserve.admits(command)
    else { return false }
    writes.append(.command(command, caller))
    bytes += command.count
    return true
  }

  /// Returns false if there is no room.
  mutating func add(_ body: CommandBody) -> Bool {
    guard writes.count < CPLimits.heldWrites else { return false }
    writes.append(.internal(body))
    return true
  }

  mutating func removeAll() -> [Write] {
    defer { self = DeferredWrites() }
    return writes
  }
}

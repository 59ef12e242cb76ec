package import KVBase
package import KVRedisCommands

/// A command on stored data whose number of arguments is valid.
package struct StoreCommand: Sendable {
  package let spec: CommandSpec
  package var arguments: [Bytes]

  /// The leader does not know the selected `database`, so `COPY … DB` is checked here.
  package init(_ spec: CommandSpec, _ arguments: [Bytes], database: Int) throws(CommandError) {
    self.spec = spec
    self.arguments = arguments
    guard arguments.count > 3, spec.name == "copy",
      case .copy(_, _, let replaces) = try DataCommand(
        spec.name, arguments: arguments, database: database, wallMilliseconds: 0)
    else { return }
    self.arguments = arguments.prefix(3) + (replaces ? ["replace"] : [])
  }

  var keys: [Bytes] { spec.keys(in: arguments) }

  /// Whether the command only sets or removes named members, so that a repetition changes nothing.
  fileprivate var setsMembers: Bool {
    switch spec.name {
    case "hset", "hmset", "hdel", "sadd", "srem", "zrem": true
    case "zadd": !arguments.dropFirst(2).contains { $0.count == 4 && $0.keyword == "incr" }
    default: false
    }
  }
}

extension ArraySlice<StoreCommand> {
  var mayWrite: Bool { contains { $0.spec.isWrite } }
  var onlySetsMembers: Bool { !isEmpty && allSatisfy(\.setsMembers) }

  /// Whether the replies may be the only copy of data that the commands remove.
  func mayPop(isAtomic: Bool) -> Bool {
    contains { $0.spec.removal == .pop || $0.spec.runsScript && $0.spec.isWrite }
      || isAtomic && contains { $0.spec.removal != nil } && contains { !$0.spec.isWrite }
  }
}

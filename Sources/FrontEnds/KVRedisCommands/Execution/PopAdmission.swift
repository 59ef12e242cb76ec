internal import KVBase
internal import KVCommand
internal import KVRESP

/// The way in which a command removes data.
package enum Removal: Comparable, Sendable {
  /// The command does not return the data, but another one of its script or transaction may.
  case deletion
  /// The reply may be the only copy of the data.
  case pop

  private static let pops: Set = [
    "blmove", "blmpop", "blpop", "brpop", "brpoplpush", "bzmpop", "bzpopmax", "bzpopmin", "getdel",
    "hgetdel", "lmove", "lmpop", "lpop", "rpop", "rpoplpush", "spop", "xreadgroup", "zmpop",
    "zpopmax", "zpopmin",
  ]
  private static let deletions: Set = [
    "del", "hdel", "lrem", "ltrim", "srem", "unlink", "xdel", "xtrim", "zrem", "zremrangebylex",
    "zremrangebyrank", "zremrangebyscore",
  ]

  init?(command name: String) {
    guard Self.pops.contains(name) || Self.deletions.contains(name) else { return nil }
    self = Self.pops.contains(name) ? .pop : .deletion
  }
}

/// The conditions under which a call with a `popWindow` may pop. See
/// Sources/FrontEnds/KVRedisCommands/README.md.
struct PopAdmission {
  static var refusal: CommandError {
    CommandError(
      "TRYAGAIN overloaded: too many replies to pops are not acknowledged yet; nothing was changed")
  }

  let isLate: Bool
  let space: RedisJob.ReplySpace

  /// Returns `nil` if the call has no window, or the group's version is below 4.
  init?(_ call: RedisCall, _ context: RedisJob.Context) {
    guard let window = call.popWindow, let space = context.replySpace[call.stamp] else {
      return nil
    }
    self.space = space
    isLate = !window.contains(call.arrivalMilliseconds)
  }

  /// Whether a command, script or transaction has popped. A deletion counts only if a reply has a
  /// bulk string, which leaves out the scripts of locks and rate limiters. `replies` is encoded
  /// like `RedisResult.replies`.
  static func isPop(_ removal: Removal?, replies: ArraySlice<UInt8>) -> Bool {
    guard removal == .deletion else { return removal == .pop }
    var start = replies.startIndex
    while start < replies.endIndex {
      let length = replies[start..<start + 4].reduce(0) { $0 << 8 | Int($1) }
      let reply = replies[start + 4..<start + 4 + length]
      if EncodedReply.mayHaveBulkString(reply) { return true }
      start = reply.endIndex
    }
    return false
  }
}

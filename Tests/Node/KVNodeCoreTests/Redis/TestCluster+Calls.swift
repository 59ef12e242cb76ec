import KVBase
import KVCommand
import KVWire

@testable import KVQuorumAndSagaTests

extension TestCluster {
  /// A call with the next stamp. Spaces separate the arguments of a command.
  func redisCall(_ lines: [String], _ kind: RedisCall.Kind = .pipeline, in group: UInt32 = 1)
    -> Request
  {
    var call = RedisCall(kind, lines.map { $0.split(separator: " ").map { Bytes(String($0)) } })
    if case .mutate(let command, _) = mutation(.endSession).body { call.stamp = command.session }
    return Request(.redis(call), deadline: .seconds(3), group: GroupID(group))
  }
}

extension Reply {
  /// The lines of each reply of a Redis call.
  var redisLines: [[String]] {
    guard case .redis(let result)? = commandResult else { return [] }
    return result.replyList.map { ($0.text ?? "").split(separator: "\r\n").map(String.init) }
  }
}

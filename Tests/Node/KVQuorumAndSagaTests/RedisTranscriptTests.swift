import GoldenBytes
import KVBase
import KVCommand
import KVWire
import Testing

/// The test asserts the order of the writes in addition to comparing its transcript, so that
/// recording the transcript again cannot hide a bug.
@Suite struct RedisTranscriptTests {
  private let cluster: TestCluster
  private let group = GroupID(1)

  init() throws {
    cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 1500)
  }

  private func increment() -> Request {
    var call = RedisCall(.pipeline, [["INCR", "n"]])
    if case .mutate(let command, _) = cluster.mutation(.endSession).body {
      call.stamp = command.session
    }
    return Request(.redis(call), group: group)
  }

  @Test func aNativePutIsOrderedBetweenTwoJobs() throws {
    let leader = try #require(cluster.leader(of: group))
    let node = cluster.nodes[leader]
    _ = try cluster.roundTrip(leader, cluster.put("n", "5"), timeout: 500)
    try cluster.run(milliseconds: 100)
    let script = TranscribedCluster(cluster)
    func reply(to stream: UInt32) -> CommandResult? {
      node.replies.first { $0.stream == stream }?.reply.commandResult
    }
    func redisReplies(to stream: UInt32) -> [Bytes] {
      if case .redis(let result)? = reply(to: stream) { result.replyList } else { [] }
    }

    script.step("n\(leader + 1) leads \(group), in which n is 5.")
    script.step("A job reads n from the disk, and its result is delayed.")
    node.holdsLeaderJobs = true
    let first = try script.send(leader, "INCR n", increment())

    script.step("The job has not seen this put and would overwrite it, so the put is deferred.")
    let put = try script.send(leader, "put n = 100", cluster.put("n", "100"))
    let second = try script.send(leader, "INCR n", increment())
    try cluster.run(milliseconds: 50)
    #expect(reply(to: put) == nil)

    script.step("The job ends, and the put follows its entry.")
    script.step("The put is a barrier: the next job starts only after it is applied.")
    try node.releaseLeaderJobs(cluster.now)
    try cluster.deliver()
    try script.run { reply(to: second) != nil }
    try script.roundTrip(leader, "get n", cluster.get("n"))

    #expect(redisReplies(to: first) == [":6\r\n"])
    #expect(redisReplies(to: second) == [":101\r\n"])
    try script.transcript.check(against: "redis-job")
  }
}

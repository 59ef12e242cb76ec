import KVBase
import KVClientCore
import KVCommand

/// Pushes unique jobs to two lists, and pops them. Its checks use only the clients' outcomes.
///
/// The consumers of `held` confirm each job, unless they die first. No job may be lost there. In
/// `plain`, no job may be doubled or reordered, and only an unknown outcome may lose one.
///
/// Redelivery takes 30 s, so it meets faults only in longer runs.
struct QueueWorkload: RedisWorkload {
  private static let held = "queue/held"
  private static let plain = "queue/plain"
  private static let popCount = 2

  /// The true times of each job's push. `end` is `nil` unless the push was acknowledged.
  private var pushes: [String: (queue: String, start: UInt64, end: UInt64?)] = [:]
  private var processed: Set<String> = []
  /// When each job of `plain` was received, and the latest start of a push among those until then.
  private var received: [(time: UInt64, latestPush: UInt64)] = []
  private var unknownPops = 0

  func unfinished(_ model: ReferenceDatabase) -> String? {
    guard model.items.isEmpty, model.holds.isEmpty else {
      return "the queues are not empty, and \(model.holds.count) elements are held"
    }
    func lost(in queue: String) -> Int {
      pushes.count { $1.queue == queue && $1.end != nil && !processed.contains($0) }
    }
    let held = lost(in: Self.held)
    let plain = lost(in: Self.plain)
    guard held > 0 || plain > unknownPops * Self.popCount else { return nil }
    return "\(held) jobs with redelivery were lost, and \(plain) in \(unknownPops) unknown pops"
  }

  static func read(_ calls: inout RedisCallMaker) -> [String] {
    ["LLEN", calls.below(2) == 0 ? held : plain]
  }

  mutating func next(_ calls: inout RedisCallMaker, _ world: World) -> RedisStep? {
    let queue = calls.below(2) == 0 ? Self.held : Self.plain
    if world.time >= world.loadEnds {
      // Only a job returns held elements, so the consumers must keep polling.
      let model = world.observer.redis.latest
      guard model[queue] != nil || !model.holds.isEmpty && calls.below(64) == 0 else { return nil }
    } else if calls.below(9) < 4 {
      let job = calls.value(paddedBy: 520, oneIn: 16)
      pushes[job] = (queue, world.time, nil)
      return calls.step(.pipeline, [["RPUSH", queue, job]])
    }
    if queue == Self.plain { return calls.step(.pipeline, [["LPOP", queue, "\(Self.popCount)"]]) }
    // The executor ignores the timeout.
    let pop = RedisCall(.trackedPop, [["BLPOP", Bytes(queue), Bytes(calls.unique())]])
    return RedisStep(operation: .redis(pop, calls.partition))
  }

  mutating func completed(
    _ step: RedisStep, _ outcome: Outcome, _ calls: inout RedisCallMaker, _ world: World
  ) -> RedisStep? {
    guard case .redis(let call, _) = step.operation, let command = call.commandList.last else {
      return nil
    }
    guard case .applied(.redis(let result), _) = outcome, let reply = result.replyList.last else {
      if case .unknown = outcome, command[0] == "LPOP" { unknownPops += 1 }
      return nil
    }
    // Only the lines that are jobs start with a digit.
    let jobs = reply.string.split(separator: "\r\n").filter { $0.first?.isNumber == true }
    if command[0] == "RPUSH" { pushes[command[2].string]?.end = world.time }
    if command[0] == "LPOP" { for job in jobs { receive(String(job), since: step.start, world) } }
    guard call.kind == .trackedPop, let job = jobs.first,
      world.time >= world.loadEnds || calls.below(16) > 0
    else { return nil }
    processed.insert(String(job))
    var number = ByteWriter()
    number.append(result.delivery)
    return RedisStep(
      operation: .redis(RedisCall(.confirmation, [[number.take()]]), calls.partition))
  }

  private mutating func receive(_ job: String, since start: UInt64, _ world: World) {
    guard let push = pushes[job], processed.insert(job).inserted else {
      return world.violate(.redis, "job \(job) was popped more often than it was pushed")
    }
    if (push.end ?? .max) < (received.last(where: { $0.time < start })?.latestPush ?? 0) {
      world.violate(.redis, "job \(job) was popped after a job that was pushed later")
    }
    received.append((world.time, max(push.start, received.last?.latestPush ?? 0)))
  }
}

package import KVBase
package import KVCommand

/// Asks a node for available tasks of the partitions that it leads, and waits for the first. It
/// claims nothing, so a lost response loses no task.
///
/// Encoding: the queue, u16 count, u32 wait in milliseconds. The response is a u32 count and the
/// IDs of the tasks' sagas (short strings).
package struct TaskPoll: Hashable, Sendable {
  /// A node reduces larger values to these.
  package static var maximumCount: Int { 256 }
  package static var longestWait: TimeAmount { .seconds(10) }

  package let queue: SagaQueue
  package let count: Int
  package let wait: TimeAmount

  package init(_ queue: SagaQueue, count: Int, wait: TimeAmount) {
    self.queue = queue
    self.count = min(max(count, 1), Self.maximumCount)
    self.wait = min(wait, Self.longestWait)
  }

  func encode(into writer: inout ByteWriter) {
    queue.encode(into: &writer)
    writer.append(UInt16(count))
    writer.append(UInt32(wait.milliseconds))
  }

  init(from reader: inout ByteReader) throws(WireError) {
    self.init(
      try SagaQueue(from: &reader), count: Int(try reader.read(UInt16.self)),
      wait: .milliseconds(UInt64(try reader.read(UInt32.self))))
    guard queue.kind == .task else { throw .invalid("poll: its queue has no tasks") }
  }
}

/// The sagas that wait in one queue, in the partitions that a node leads.
///
/// Encoding: the queue, u64 count, and the two u64 times with all bits set for `nil`.
package struct QueueReport: Hashable, Sendable {
  /// A node reports the queues that have waited longest.
  package static var maximumCount: Int { 256 }

  package let queue: SagaQueue
  /// It includes the tasks that are claimed.
  package var count: UInt64 = 0
  /// The longest wait for a claim or a signal. It is `nil` if no task is available.
  package var oldestMilliseconds: UInt64?
  /// The time since a worker last polled, which is 0 while one waits. `nil` if none is known to.
  package var unpolledMilliseconds: UInt64?

  package init(_ queue: SagaQueue) { self.queue = queue }

  /// Whether an available task has waited for a while, during which no worker has asked for it.
  package var lacksWorkers: Bool {
    queue.kind == .task && min(oldestMilliseconds ?? 0, unpolledMilliseconds ?? .max) >= 5000
  }

  /// Sums up the reports of several nodes, in the order of the queues.
  package static func merged(_ reports: [QueueReport]) -> [QueueReport] {
    var merged: [QueueReport] = []
    for report in reports.sorted(by: { $0.queue < $1.queue }) {
      var sum = merged.last?.queue == report.queue ? merged.removeLast() : Self(report.queue)
      sum.count += min(report.count, .max - sum.count)
      sum.oldestMilliseconds = [sum, report].compactMap(\.oldestMilliseconds).max()
      sum.unpolledMilliseconds = [sum, report].compactMap(\.unpolledMilliseconds).min()
      merged.append(sum)
    }
    return merged
  }

  func encode(into writer: inout ByteWriter) {
    queue.encode(into: &writer)
    writer.append(count)
    writer.append(oldestMilliseconds ?? .max)
    writer.append(unpolledMilliseconds ?? .max)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    queue = try SagaQueue(from: &reader)
    count = try reader.read()
    let times: [UInt64] = [try reader.read(), try reader.read()]
    oldestMilliseconds = times[0] == .max ? nil : times[0]
    unpolledMilliseconds = times[1] == .max ? nil : times[1]
  }
}

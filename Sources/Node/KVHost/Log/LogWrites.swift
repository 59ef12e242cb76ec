internal import KVBase
internal import KVLog
package import KVNodeContract

/// The queue of in-flight log writes. Each event loop iteration that has records to persist adds
/// one or more writes.
struct LogWrites: Sendable {
  private struct Write: Sendable {
    var number: UInt64
    var since: Instant
    var done: FinishedWrite
  }

  private var number: UInt64 = 0
  private var inFlight = RingQueue<Write>(limit: HostLimits.persistsInFlight)

  var isFull: Bool { inFlight.isFull }
  var oldest: (number: UInt64, since: Instant)? { inFlight.first.map { ($0.number, $0.since) } }

  mutating func begin(_ batch: LogBatch, now: Instant) -> UInt64 {
    requireInvariant(
      !inFlight.isFull,
      "\(inFlight.count) log writes are in flight, and the limit is \(inFlight.limit)")
    number += 1
    let done = FinishedWrite(completions: batch.completions, bytes: batch.bytes)
    inFlight.append(Write(number: number, since: now, done: done))
    return number
  }

  /// Removes and returns the oldest write and its start time, or returns `nil` if that write is not
  /// durable yet.
  ///
  /// - Parameter number: All writes up to and including this sequence number are durable.
  mutating func popFinished(through number: UInt64) -> (since: Instant, done: FinishedWrite)? {
    requireInvariant(
      number <= self.number, "log write \(number) is durable, but the last one is \(self.number)")
    guard let first = inFlight.first, first.number <= number else { return nil }
    return inFlight.popFirst().map { ($0.since, $0.done) }
  }
}

/// A log write that has become durable: the notifications that were waiting for it, and its size.
package struct FinishedWrite: Sendable {
  package var completions: [LogBatch.Completion]
  package var bytes: Int
}

package import KVBase

/// The state of a saga that holds no keys, and waits for a task, a signal or the end of a pause.
///
/// A claim needs no timer. It moves the task's place in its queue to the time at which the claim
/// ends, and the task is then available again. Times are elapsed times unless their names end in
/// "Milliseconds", which are wall times for display.
package struct SagaWait: Hashable, Sendable {
  /// The reason why a task is compensated as soon as its claim ends.
  package enum Cancellation: UInt8, Sendable { case none, timedOut, aborted }

  private static var firstPause: UInt64 { 100 }
  private static var longestPause: UInt64 { 60_000 }

  package let step: Int
  package private(set) var sinceMilliseconds: UInt64 = 0
  /// When the step times out or the pause ends, or 0.
  private(set) var deadline: UInt64 = 0
  /// The time from which a worker can claim the task.
  private var availableAt: UInt64 = 0
  /// The number of the latest claim.
  package private(set) var claims: UInt32
  /// When the latest claim ends, or 0 if its worker has ended it.
  private(set) var claimedUntil: UInt64 = 0
  package private(set) var claimedUntilMilliseconds: UInt64 = 0
  private var claimLength: UInt32 = 0
  /// The reason of the last `retry`.
  package private(set) var lastError = Bytes()
  package internal(set) var cancellation: Cancellation = .none
  /// Whether a sweep has loaded the saga because of its timer. The next entry acts on that.
  package internal(set) var isDue: Bool = false
  /// Whether the current entry has created this value, and must still call `open`.
  private(set) var isNew: Bool = true

  init(step: Int, claims: UInt32 = 0) {
    self.step = step
    self.claims = claims
  }

  mutating func open(timeout: UInt64?, at now: SagaTime) {
    isNew = false
    sinceMilliseconds = now.wallMilliseconds
    availableAt = now.elapsedMilliseconds
    deadline = timeout.map { now.elapsedMilliseconds + $0 } ?? 0
  }

  /// When the saga must be woken, or 0.
  package var timer: UInt64 { cancellation == .none ? deadline : claimedUntil }

  /// The saga's place in its queue.
  package var place: UInt64 { cancellation == .none ? availableAt : .max }

  func isClaimed(at now: SagaTime) -> Bool { now.elapsedMilliseconds < claimedUntil }

  /// Returns false if the task is not available.
  mutating func claim(for length: UInt32, at now: SagaTime) -> Bool {
    guard place <= now.elapsedMilliseconds, claims < .max else { return false }
    claims += 1
    claimLength = length
    renew(at: now)
    return true
  }

  mutating func renew(at now: SagaTime) {
    claimedUntil = now.elapsedMilliseconds + UInt64(claimLength)
    claimedUntilMilliseconds = now.wallMilliseconds + UInt64(claimLength)
    availableAt = SagaFault.expiredClaimLost.isPlanted ? .max : claimedUntil + pause
  }

  /// Ends the latest claim without a result.
  mutating func release(because reason: Bytes, at now: SagaTime) {
    claimedUntil = 0
    claimedUntilMilliseconds = 0
    lastError = reason.detached()
    availableAt = now.elapsedMilliseconds + pause
  }

  private var pause: UInt64 {
    min(Self.firstPause << UInt64(min(max(claims, 1) - 1, 16)), Self.longestPause)
  }

  /// Encoding: u8 step, the five u64 times, u32 claims, u32 claim length, the last error (short
  /// string), u8 cancellation, u8 `isDue`.
  func encode(into writer: inout ByteWriter) {
    writer.append(UInt8(step))
    for time in [sinceMilliseconds, deadline, availableAt, claimedUntil, claimedUntilMilliseconds] {
      writer.append(time)
    }
    writer.append(claims)
    writer.append(claimLength)
    writer.append(short: lastError)
    writer.append(cancellation.rawValue)
    writer.append(isDue)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    step = try reader.readStepNumber()
    sinceMilliseconds = try reader.read()
    deadline = try reader.read()
    availableAt = try reader.read()
    claimedUntil = try reader.read()
    claimedUntilMilliseconds = try reader.read()
    claims = try reader.read()
    claimLength = try reader.read()
    lastError = try reader.readShort(limit: Limits.taskReasonBytes, what: "reason")
    cancellation = try reader.readCase(what: "cancellation of a task")
    isDue = try reader.readBool()
    isNew = false
    guard max(sinceMilliseconds, deadline, claimedUntil) < 1 << 62 else {
      throw .invalid("waiting saga: a time is out of range")
    }
  }
}

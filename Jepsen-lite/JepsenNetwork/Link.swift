internal import KVBase

/// Identifies a directed link by its two endpoints.
struct LinkName: Hashable, Sendable {
  var from: Endpoint
  var to: Endpoint
  var reversed: LinkName { LinkName(from: to, to: from) }
}

/// The state of the traffic from one endpoint to another: the fault rule, the counters and the
/// bandwidth limiter. All connections between the two endpoints share it.
final class Link {
  let name: LinkName
  private(set) var rule = LinkRule.open
  /// True if the rule forwards bytes immediately and unchanged.
  private(set) var isPlain = true
  var counters = LinkCounters()
  var bucket = TokenBucket()

  init(name: LinkName) { self.name = name }

  func set(_ rule: LinkRule, now: UInt64) {
    if rule.bytesPerSecond != self.rule.bytesPerSecond {
      bucket = TokenBucket(rate: rule.bytesPerSecond, now: now)
    }
    self.rule = rule
    isPlain = rule.isPlain
  }

  /// Returns the time at which bytes that arrived at `arrival` may be forwarded. The result is
  /// never earlier than `last`, the release time of the preceding bytes.
  func release(of arrival: UInt64, after last: UInt64, _ random: inout SeededRandom) -> UInt64 {
    var time = arrival
    if rule.delayNanoseconds > 0 { time += rule.delayNanoseconds }
    if rule.jitterNanoseconds > 0 { time += random.below(rule.jitterNanoseconds + 1) }
    return max(time, last)
  }

  /// Maximum number of bytes buffered for one direction of a connection, under the current rule.
  var waitingBytes: Int {
    if rule.isCut { return NetworkLimits.heldBytes }
    if rule.bytesPerSecond > 0 { return NetworkLimits.throttledBytes(rate: rule.bytesPerSecond) }
    return NetworkLimits.waitingBytes
  }
}

/// Limits a link to a byte rate, with bursts of at most 50 ms worth of bytes.
struct TokenBucket {
  private var rate = 0.0
  private var tokens = 0.0
  private var filled: UInt64 = 0

  /// Creates a bucket without a rate limit.
  init() {}

  init(rate: Int, now: UInt64) {
    self.rate = Double(rate)
    filled = now
  }

  private var capacity: Double { max(1, rate / 20) }

  /// Returns how many of `count` bytes may be sent now. Call `consume` with the number actually
  /// sent.
  mutating func allowance(of count: Int, now: UInt64) -> Int {
    guard rate > 0 else { return count }
    if now > filled {
      tokens = min(capacity, tokens + Double(now - filled) / 1e9 * rate)
      filled = now
    }
    return min(count, Int(tokens))
  }

  mutating func consume(_ count: Int) {
    if rate > 0 { tokens -= Double(count) }
  }

  /// Returns the time at which to retry sending. By then the bucket allows `count` bytes, one
  /// 1,460-byte packet or its full capacity, whichever is smallest.
  func nextTime(for count: Int) -> UInt64 {
    let worth = min(Double(count), 1460, capacity)
    return filled + UInt64(max(0, worth - tokens) / rate * 1e9) + 1
  }
}

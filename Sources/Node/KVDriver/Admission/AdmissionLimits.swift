internal import KVBase

/// The limits of the `RequestQueue`. The cost of a request is its size plus `requestCost`. Once it
/// has started, the expected size of its reply counts too.
enum AdmissionLimits {
  static var requestCost: Int { 256 }
  /// Maximum number and cost of the requests that one event loop iteration starts. Others wait.
  static var turnRequests: Int { 256 }
  static var turnCost: Int { 1 << 20 }
  /// While fewer requests are in flight, none waits and no lane has had a delay, a cheap request of
  /// at most `smallBytes` starts without any accounting.
  static var fewRequests: Int { 128 }
  static var smallBytes: Int { 8 << 10 }
  /// Maximum cost of the waiting requests. A lane can use half. Further requests are refused.
  static var queuedCost: Int { 128 << 20 }
  /// Maximum number of lanes of named users. Further users share the lanes of the anonymous user.
  static var lanes: Int { 1024 }
  /// Maximum number of cancellations that wait for their requests. Further ones have no effect.
  static var cancellations: Int { 65_536 }

  /// A lane is overloaded once its requests have waited longer than `targetDelay` for `burstTime`.
  /// It has recovered once none has done so for `recoveryTime`.
  static var targetDelay: TimeAmount { .milliseconds(100) }
  static var burstTime: TimeAmount { .milliseconds(500) }
  static var recoveryTime: TimeAmount { .milliseconds(500) }
  /// A request with a longer timeout waits during an overload, instead of being refused.
  static var longTimeout: TimeAmount { .seconds(45) }

  /// The cost that a lane may have in flight beyond its recent throughput. See `StartWindow`.
  static var spareCost: Int { 2 << 20 }
  /// The same after many late replies.
  static var smallestSpareCost: Int { 16 * requestCost }
  /// A new lane's links may be thin. Its spare cost is therefore that of this many requests for
  /// each second of their timeout.
  static var firstRequests: Int { 768 }
  /// The cost in flight that does not delay a further request.
  static var negligibleCost: Int { 64 << 10 }
  /// The longest time for which a lane starts work in advance.
  static var horizon: TimeAmount { .milliseconds(500) }
  /// An unanswered request counts as in flight until its timeout, but not for longer than this.
  static var longestFlight: TimeAmount { .seconds(10) }
  /// A full window lets one request start after this time, and after as much again for each 32nd of
  /// the spare cost in its size. That part is at least `probeBytes`.
  static var probeInterval: TimeAmount { .milliseconds(20) }
  static var probeBytes: Int { 1 << 10 }
}

/// The time limit of a call that makes several requests.
struct CallDeadline: Sendable {
  private static let shortestTimeout = Duration.milliseconds(1)

  private let given: Options
  private let began = ContinuousClock.now

  init(_ options: Options) { given = options }

  var remaining: Duration { max(.zero, given.timeout - (ContinuousClock.now - began)) }

  /// The options for the next request. A timeout of zero would be rejected as invalid, so a request
  /// after the deadline gets a very short one.
  var options: Options {
    var options = given
    options.timeout = min(given.timeout, max(remaining, Self.shortestTimeout))
    return options
  }
}

package import KVBase
package import KVClientCore
internal import KVCommand
internal import KVWire

/// Reads any number of keys from one cut, in multi-gets whose size bounds the memory.
package struct MultiGetSteps: Sendable {
  /// A step of this many keys needs no further bound. Each value can have 1 MiB.
  private static var safeKeys: Int { 64 }
  /// The bound of a longer step. Each reply can have 3 MiB.
  private static var replies: UInt8 { 32 }
  /// Later steps aim at this size, judging by the values of the previous one.
  private static var stepBytes: Int { 2 << 20 }

  private let keys: [Bytes]
  private let client: Client
  private var options: CallOptions
  private var position: Int = 0
  private var stepKeys: Int = 2 * safeKeys
  /// Each refusal of a step lowers this.
  private var longestStep: Int = Limits.multiGetKeys
  private var keeper: CutKeeper?

  package init(_ keys: [Bytes], _ client: Client, _ options: CallOptions) {
    self.keys = keys
    self.client = client
    self.options = options
  }

  /// Returns the next keys with their `records` or `valuesOfKeys`, or `nil` after the last ones.
  package mutating func next() async throws(KVError) -> (keys: [Bytes], outcome: Outcome)? {
    guard position < keys.count else {
      keeper = nil
      return nil
    }
    // A single multi-get has a cut of its own.
    if keys.count > stepKeys, position == 0, keeper == nil, options.usesCut { try await openCut() }
    let step = Array(keys[position...].prefix(stepKeys))
    var bounded: CallOptions = options
    if step.count > Self.safeKeys { bounded.replyLimit = Self.replies }
    let outcome: Outcome = await client.perform(.multiGet(keys: step), bounded)
    let bytes: Int
    switch outcome {
    case .records(let all, _): bytes = all.reduce(0) { $0 + ($1?.value.count ?? 0) }
    case .valuesOfKeys(let all, _): bytes = all.reduce(0) { $0 + $1.encodedSize }
    case .rejected(let failure) where failure.code == .resourceExhausted && failure.reason == .none:
      guard bounded.replyLimit != nil else { throw KVError(outcome) }
      longestStep = step.count / 2
      stepKeys = Self.safeKeys
      return try await next()
    default: throw KVError(outcome)
    }
    position += step.count
    stepKeys = max(min(step.count * Self.stepBytes / (1 + bytes), longestStep), Self.safeKeys)
    return (step, outcome)
  }

  private mutating func openCut() async throws(KVError) {
    let outcome: Outcome = await client.perform(.openCut(keys: keys), options)
    guard case .page(let page) = outcome else { throw KVError(outcome) }
    keeper = page.cut.map { CutKeeper($0, client, options) }
    options.cut = page.cut
  }
}

package import KVBase
package import KVClientCore

/// Reads any number of keys from one cut, in multi-gets whose size bounds the memory.
package struct MultiGetSteps: Sendable {
  /// Each value can have 1 MiB.
  private static var stepKeys: Int { 64 }

  private let keys: [Bytes]
  private let client: Client
  private var options: CallOptions
  private var position: Int = 0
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
    if position == 0, keys.count > Self.stepKeys, options.usesCut { try await openCut() }
    let step = Array(keys[position...].prefix(Self.stepKeys))
    let outcome: Outcome = await client.perform(.multiGet(keys: step), options)
    switch outcome {
    case .records, .valuesOfKeys: position += step.count
    default: throw KVError(outcome)
    }
    return (step, outcome)
  }

  private mutating func openCut() async throws(KVError) {
    let outcome: Outcome = await client.perform(.openCut(keys: keys), options)
    guard case .page(let page) = outcome else { throw KVError(outcome) }
    keeper = page.cut.map { CutKeeper($0, client, options) }
    options.cut = page.cut
  }
}

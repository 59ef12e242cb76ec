import KVBase
import KVState

@testable import KVAPEngine

extension APSharedState {
  /// The state of a node without data, whose clocks have read `now`.
  init(at now: Now, random: inout SeededRandom) {
    let clocks = NodeClocks(recovered: [], purgeHold: .seconds(30))
    self.init(clocks: clocks, limits: ReplicaLimits(), random: &random)
    self.clocks.advance(to: now)
  }
}

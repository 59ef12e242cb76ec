import KVClient
import KVWire
import Testing

@testable import KVRedisStore

@Suite struct StoreErrorTests {
  @Test func anErrorRecommendsNoConsistencyLevel() {
    let advice = "no quorum; retry" + FailureCause.needsWeakerLevel(.stale).phrase
    let error = StoreError(withoutEffect: KVError(.rejected, .unavailable, advice))
    #expect(error.message == "TRYAGAIN no quorum; retry")
  }
}

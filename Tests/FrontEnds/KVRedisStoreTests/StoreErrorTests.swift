import KVClient
import KVWire
import Testing

@testable import KVRedisStore

@Suite struct StoreErrorTests {
  @Test func anErrorRecommendsNoConsistencyLevel() {
    let failure = Failure(.unavailable, .noQuorum, notStarted: true, "no quorum; retry")
    let error = StoreError(withoutEffect: KVError(.rejected, failure.advising(.useLevelStale)))
    #expect(error.message == "TRYAGAIN no quorum; retry" && error.isRetryable)
  }

  @Test(arguments: [("TRYAGAIN later", true), ("ERR TRYAGAIN", false), ("WRONGTYPE key", false)])
  func theCodeOfAReplyDecidesOnARetry(reply: String, isRetryable: Bool) {
    let error = StoreError(errorReply: reply)
    #expect(error.isRetryable == isRetryable && error.message == reply)
  }
}

import KVRESP
import Testing

@testable import KVRedis

@Suite struct OutageRepliesTests {
  private let refusal = RESPValue.error("TRYAGAIN no leader")

  @Test func aPipelineWithoutAnEffectEndsWithLoading() {
    var state = OutageReplies()
    state.sent([refusal])
    #expect(state.replacements(for: [refusal])?.map(\.errorMessage) == ["LOADING no leader"])
  }

  @Test(arguments: [RESPValue.ok, .error("UNKNOWN lost")])
  func aPipelineThatMayHaveRunKeepsItsReplies(first: RESPValue) {
    var state = OutageReplies()
    #expect(state.replacements(for: [first, refusal]) == nil)
    state.sent([first])
    state.sent([refusal])
    #expect(state.replacements(for: [refusal]) == nil)
    state.pipelineEnded()
    #expect(state.replacements(for: [refusal]) != nil)
  }
}

import KVBase
import Testing

@testable import KVTracing

@Suite struct ExportResultTests {
  private func result(_ status: Int, retryAfter: Int = 0, _ body: [UInt8] = []) -> ExportResult {
    ExportResult(status: status, retryAfterSeconds: retryAfter, body: body)
  }

  @Test func aPartialSuccessCountsOnlyTheRejectedSpans() {
    let partial = result(200, [0x0A, 0x08, 0x08, 0xAC, 0x02, 0x12, 0x03] + Array("old".utf8))
    #expect(partial.rejectedSpans == 300 && partial.retryAfter == nil)
    #expect(partial.problem == "the collector rejected 300 spans (old)")
  }

  @Test(arguments: [[], [0x0A, 0x00], [0x0A, 0x03, 0x12, 0x01, 0x21], [0x0A], [0x7B, 0x7D]])
  func anEmptyOrOddBodyRejectsNothing(body: [UInt8]) {
    #expect(result(200, body).rejectedSpans == 0 && result(200, body).problem == nil)
  }

  @Test func onlyARetryableStatusIsRetried() {
    #expect(result(503, retryAfter: 7).retryAfter == .seconds(7))
    #expect(result(400, retryAfter: 7).retryAfter == nil && result(503).retryAfter == nil)
    #expect(result(503).rejectedSpans == .max)
  }
}

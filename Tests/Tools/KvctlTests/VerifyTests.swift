import KVBase
import KVClient
import KVWire
import TestSupport
import Testing

@testable import kvctl

@Suite(.ownProcess, .timeLimit(.minutes(1))) struct VerifyTests {
  @Test func pollingEndsIfTheComparisonNeverStarts() async {
    await #expect(throws: KVError.self) {
      _ = try await VerifyCommand.poll(for: .zero) { _ in .running(after: LogIndex(7)) }
    }
  }
}

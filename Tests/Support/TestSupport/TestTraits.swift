package import Testing

extension Trait where Self == ConditionTrait {
  /// Marks a test that takes long in an unoptimized build, and has no seeds or cases to sample.
  package static var fullOnly: Self { .enabled(if: Effort.isFull, "needs KV_FULL_TESTS=1") }
}

extension SuiteTrait where Self == OwnProcess {
  /// Marks a suite that waits for timers, sockets or other processes.
  package static var ownProcess: Self { OwnProcess() }
}

/// Runs the tests of a suite one after another, in a second process of the test program.
///
/// The tests of one process share a thread per core. Tests that only compute occupy those threads
/// for minutes, so a test that waits for real time beside them would miss its deadlines. With
/// `--no-parallel` there is no such competition, and the suite runs in place.
package struct OwnProcess: SuiteTrait, TestScoping {
  @concurrent package func prepare(for test: Test) async throws {
    await SuiteProcesses.shared.add(test.id)
  }

  @concurrent package func provideScope(
    for test: Test, testCase: Test.Case?,
    performing function: @Sendable @concurrent () async throws -> Void
  ) async throws {
    if CommandLine.arguments.contains("--no-parallel") { return try await function() }
    if let failure = try await SuiteProcesses.shared.failure(of: test.id) {
      Issue.record("\(failure)")
    }
  }
}

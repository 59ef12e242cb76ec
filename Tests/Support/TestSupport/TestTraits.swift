internal import Foundation
package import Testing

extension Trait where Self == ConditionTrait {
  /// Marks a test that takes long in an unoptimized build, and whose size is its purpose.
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
  /// The suites mostly wait, so more of them run at once than there are cores.
  private static let lanes: OperationQueue = {
    let queue = OperationQueue()
    queue.maxConcurrentOperationCount = 3
    return queue
  }()

  @concurrent package func provideScope(
    for test: Test, testCase: Test.Case?,
    performing function: @Sendable @concurrent () async throws -> Void
  ) async throws {
    let arguments = CommandLine.arguments
    if arguments.contains("--no-parallel") { return try await function() }
    let name = test.id.moduleName + "[.]" + test.id.nameComponents.joined(separator: "/")
    // Several filters select their union, so the other suites are skipped instead.
    let own = [
      "--testing-library", "swift-testing", "--no-parallel", "--skip", "^(?!\(name)(/|$))",
    ]
    let quiet = arguments.filter { $0 == "--quiet" }
    let runner = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath().path
    let program = TestProgram(runner, own + Self.selection(in: arguments) + quiet)
    let result = try await withCheckedThrowingContinuation { continuation in
      Self.lanes.addOperation { continuation.resume(with: Result { try program.run() }) }
    }
    let lines = result.text.split(separator: "\n")
    // The first process prints the heading and the result of the whole run.
    for line in lines where !line.contains(/Test run |Library Version:|Target Platform:/) {
      print(line)
    }
    if result.code != 0 {
      let failures = lines.filter { $0.contains(" recorded an issue") }.joined(separator: "\n")
      Issue.record("The process of \(test.id) exited with \(result.code).\n\(failures)")
    }
  }

  /// The arguments that select tests, as in `--filter NAME` and `--skip=NAME`.
  private static func selection(in arguments: [String]) -> [String] {
    let words = arguments.flatMap {
      $0.hasPrefix("--") ? $0.split(separator: "=", maxSplits: 1).map(String.init) : [$0]
    }
    return zip(words, words.dropFirst()).flatMap {
      ["--filter", "--skip"].contains($0) ? [$0, $1] : []
    }
  }
}

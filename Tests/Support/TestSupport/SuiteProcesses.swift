internal import Foundation
internal import Testing

/// Starts the processes for the suites with the trait `OwnProcess`.
///
/// Each process first discovers every test of the package, which costs more than a short suite. The
/// suites of a module therefore share a process. In a full run they are long, and each has its own.
actor SuiteProcesses {
  static let shared = SuiteProcesses()

  /// The suites mostly wait, so more of them run at once than there are cores.
  private static let lanes: OperationQueue = {
    let queue = OperationQueue()
    queue.maxConcurrentOperationCount = 3
    return queue
  }()

  /// The patterns that match the suites of each batch.
  private var patterns: [String: [String]] = [:]
  private var runs: [String: Task<String?, any Error>] = [:]

  /// Registers a suite. Swift Testing prepares all suites before it runs the first one.
  func add(_ suite: Test.ID) {
    let batch = Self.batch(of: suite)
    precondition(runs[batch] == nil, "\(suite) was added after the process of \(batch) started")
    patterns[batch, default: []].append(
      suite.moduleName + "[.]" + suite.nameComponents.joined(separator: "/"))
  }

  /// Waits for the suite's process, and describes its failure, if any.
  func failure(of suite: Test.ID) async throws -> String? {
    let batch = Self.batch(of: suite)
    let suites = try #require(patterns[batch], "\(suite) was not prepared")
    let run = runs[batch] ?? Task { try await Self.run(suites, as: batch) }
    runs[batch] = run
    return try await run.value
  }

  private static func batch(of suite: Test.ID) -> String {
    Effort.isFull ? "\(suite)" : suite.moduleName
  }

  private static func run(_ suites: [String], as batch: String) async throws -> String? {
    let arguments = CommandLine.arguments
    // Several filters select their union, so the other suites are skipped instead.
    let others = "^(?!(\(suites.joined(separator: "|")))(/|$))"
    let own = ["--testing-library", "swift-testing", "--no-parallel", "--skip", others]
    let quiet = arguments.filter { $0 == "--quiet" }
    let runner = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath().path
    let program = TestProgram(runner, own + selection(in: arguments) + quiet)
    let result = try await withCheckedThrowingContinuation { continuation in
      lanes.addOperation { continuation.resume(with: Result { try program.run() }) }
    }
    let lines = result.text.split(separator: "\n")
    // The first process prints the heading and the result of the whole run.
    for line in lines where !line.contains(/Test run |Library Version:|Target Platform:/) {
      print(line)
    }
    guard result.code != 0 else { return nil }
    let failures = lines.filter { $0.contains(" recorded an issue") }.joined(separator: "\n")
    return "The process of \(batch) exited with \(result.code).\n\(failures)"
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

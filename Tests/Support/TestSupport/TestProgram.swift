internal import Foundation

/// A program with its arguments and surroundings. Its standard input is always empty, because that
/// of the tests may be a terminal.
package struct TestProgram: Sendable {
  /// Where the standard error of a program goes.
  package enum Errors: Sendable {
    case withOutput, inherited, discarded
  }

  private let path: String
  private let arguments: [String]
  private let environment: [String: String]?
  private let directory: String?

  /// Without `environment` or `directory`, the program inherits that of the tests.
  package init(
    _ path: String, _ arguments: [String], environment: [String: String]? = nil,
    in directory: String? = nil
  ) {
    self.path = path
    self.arguments = arguments
    self.environment = environment
    self.directory = directory
  }

  /// Returns the path of a program of this build, which is beside the test runner or above it.
  package static func path(of name: String) throws -> String {
    var folder = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath()
    for _ in 0..<4 {
      folder.deleteLastPathComponent()
      let path = folder.appending(path: name).path
      if FileManager.default.isExecutableFile(atPath: path) { return path }
    }
    throw SupportError("\(name) was not built")
  }

  /// A shell that has only `environment`, and finds the programs of this build by name.
  package static func bash(
    _ arguments: [String], environment: [String: String], in directory: String? = nil
  ) throws -> TestProgram {
    let programs = URL(filePath: try path(of: "kvctl")).deletingLastPathComponent().path
    var environment = environment
    environment["PATH"] = programs + ":/usr/bin:/bin"
    return TestProgram("/bin/bash", arguments, environment: environment, in: directory)
  }

  /// Runs the program to its end, and returns its exit code and its output.
  package func run(errors: Errors = .withOutput) throws -> (code: Int32, text: String) {
    let process = makeProcess()
    let output = Pipe()
    process.standardOutput = output
    switch errors {
    case .withOutput: process.standardError = output
    case .discarded: process.standardError = FileHandle.nullDevice
    case .inherited: break
    }
    try process.run()
    let data = output.fileHandleForReading.readDataToEndOfFile()
    process.waitUntilExit()
    return (process.terminationStatus, String(decoding: data, as: UTF8.self))
  }

  /// Like `run`, but leaves the calling thread to other tasks.
  package func runOnOwnThread(errors: Errors = .withOutput) async throws
    -> (code: Int32, text: String)
  {
    try await withCheckedThrowingContinuation { continuation in
      Thread.detachNewThread { continuation.resume(with: Result { try run(errors: errors) }) }
    }
  }

  /// Starts the program in the background. Both of its outputs replace the file `log`.
  package func start(log: String) throws -> TestProcess {
    let process = makeProcess()
    let file = URL(filePath: log)
    try Data().write(to: file)
    process.standardOutput = try FileHandle(forWritingTo: file)
    process.standardError = process.standardOutput
    return try TestProcess(starting: process)
  }

  private func makeProcess() -> Process {
    let process = Process()
    process.executableURL = URL(filePath: path)
    process.arguments = arguments
    if let environment { process.environment = environment }
    if let directory { process.currentDirectoryURL = URL(filePath: directory) }
    process.standardInput = FileHandle.nullDevice
    return process
  }
}

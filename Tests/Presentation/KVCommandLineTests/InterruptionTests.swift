import Foundation
import Testing

@testable import KVCommandLine

/// A process that is terminated while it writes a file leaves only the former file.
@Suite(.serialized) struct InterruptionTests {
  /// A child process finds the folder of its test through its parent's process ID.
  private static func folder(of process: pid_t) -> String {
    FileManager.default.temporaryDirectory.path + "/interruption-\(process)"
  }

  private static func write(until number: Int32, triesUnnamed: Bool) throws {
    var writer = try FileWriter(path: folder(of: getppid()) + "/file", triesUnnamed: triesUnnamed)
    try writer.write(line: [UInt8](repeating: 65, count: 100_000))
    deliver(number)
    try writer.commit()
  }

  /// Runs the signal's action before it returns. The threads that run tests block signals.
  private static func deliver(_ number: Int32) {
    let none = sigset_t()
    unsafe withUnsafePointer(to: none) { _ = unsafe pthread_sigmask(SIG_SETMASK, $0, nil) }
    raise(number)
  }

  private func expectOnlyFile(_ size: Int, after body: () async -> Void) async throws {
    let folder = Self.folder(of: getpid())
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(atPath: folder) }
    try Data("old".utf8).write(to: URL(filePath: folder + "/file"))
    await body()
    #expect(try FileManager.default.contentsOfDirectory(atPath: folder) == ["file"])
    #expect(FileManager.default.contents(atPath: folder + "/file")?.count == size)
  }

  @Test func anUnnamedFileDisappearsEvenAfterSIGKILL() async throws {
    try await expectOnlyFile(3) {
      await #expect(processExitsWith: .signal(SIGKILL)) {
        try InterruptionTests.write(until: SIGKILL, triesUnnamed: true)
      }
    }
  }

  @Test func aNamedFileIsRemovedBeforeTheSignalEndsTheProcess() async throws {
    try await expectOnlyFile(3) {
      await #expect(processExitsWith: .signal(SIGINT)) {
        signal(SIGINT, SIG_DFL)
        try InterruptionTests.write(until: SIGINT, triesUnnamed: false)
      }
      await #expect(processExitsWith: .signal(SIGTERM)) {
        try InterruptionTests.write(until: SIGTERM, triesUnnamed: false)
      }
      await #expect(processExitsWith: .signal(SIGHUP)) {
        signal(SIGHUP, SIG_DFL)
        try InterruptionTests.write(until: SIGHUP, triesUnnamed: false)
      }
    }
  }

  @Test func anIgnoredSignalStaysIgnored() async throws {
    try await expectOnlyFile(100_001) {
      await #expect(processExitsWith: .success) {
        signal(SIGHUP, SIG_IGN)
        try InterruptionTests.write(until: SIGHUP, triesUnnamed: false)
      }
    }
  }
}

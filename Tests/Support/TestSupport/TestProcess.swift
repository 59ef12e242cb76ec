package import Foundation

/// A background process, such as a node. It is killed when this object is released, and also if
/// the test runner crashes or is killed.
package final class TestProcess {
  package let process: Process
  private let pipe = Pipe()

  init(starting process: Process) throws {
    self.process = process
    // The watchdog's second `read` returns when the kernel closes the runner's end of the pipe. A
    // parent-death signal would not do, because it is sent when the starting thread ends.
    let watchdog = Process()
    _ = fcntl(pipe.fileHandleForWriting.fileDescriptor, F_SETFD, FD_CLOEXEC)
    watchdog.executableURL = URL(filePath: "/bin/sh")
    watchdog.arguments = ["-c", "read id && { read end; kill -9 $id; }"]
    // With a `Pipe`, `run` would close the reading end here, and a late write would raise SIGPIPE.
    watchdog.standardInput = pipe.fileHandleForReading
    watchdog.standardOutput = FileHandle.nullDevice
    watchdog.standardError = FileHandle.nullDevice
    try watchdog.run()
    // The ID of an ended process may be reused, so the pipe stays open until the watchdog is gone.
    process.terminationHandler = { [pipe] _ in
      withExtendedLifetime(pipe) { TestProcess.signalKill(watchdog) }
    }
    do {
      try process.run()
    } catch {
      Self.signalKill(watchdog)
      throw error
    }
    try pipe.fileHandleForWriting.write(contentsOf: Data("\(process.processIdentifier)\n".utf8))
  }

  deinit { kill() }

  /// Ends the process at once, unless it has ended, and waits for that.
  package func kill() {
    guard process.isRunning else { return }
    Self.signalKill(process)
    process.waitUntilExit()
  }

  private static func signalKill(_ process: Process) {
    if process.isRunning { _ = Foundation.kill(process.processIdentifier, SIGKILL) }
  }
}

internal import Glibc

/// Prints the command that replays the current seed if the process crashes, for example on a failed
/// precondition. The crash message itself does not include the seed. A `saga-rules` run does not
/// register its seed, so its command lacks one.
///
/// Each run stays on one thread, so the crashing thread identifies the seed.
enum TrapReport {
  private static let slots = 256
  /// Pairs of thread ID and seed. Written before a run starts and read by the signal handler.
  nonisolated(unsafe) private static let running = UnsafeMutablePointer<UInt64>.allocate(
    capacity: 2 * slots)
  nonisolated(unsafe) private static let command = UnsafeMutablePointer<UInt8>.allocate(
    capacity: 1024)
  nonisolated(unsafe) private static var commandLength = 0

  /// Installs signal handlers that print `text` followed by the current seed and exit with code 1.
  static func install(command text: String) {
    unsafe running.initialize(repeating: 0, count: 2 * slots)
    for (position, byte) in text.utf8.prefix(1024).enumerated() {
      unsafe command[position] = byte
      unsafe commandLength = position + 1
    }
    for number in [SIGILL, SIGTRAP, SIGABRT, SIGSEGV] {
      signal(number) { _ in TrapReport.handleTrap() }
    }
  }

  static func begins(seed: UInt64) {
    let me = UInt64(pthread_self())
    for slot in 0..<slots {
      let thread = unsafe running[2 * slot]
      guard thread == 0 || thread == me else { continue }
      unsafe running[2 * slot] = me
      unsafe running[2 * slot + 1] = seed
      return
    }
  }

  /// The signal handler. It may call only async-signal-safe functions.
  private static func handleTrap() {
    let me = UInt64(pthread_self())
    printError("\nVIOLATED: internal assertion failed or process crashed. Replay: ")
    unsafe _ = write(2, command, commandLength)
    for slot in 0..<slots where unsafe running[2 * slot] == me {
      printError(seed: unsafe running[2 * slot + 1])
      break
    }
    printError("\n")
    _exit(1)
  }

  private static func printError(_ text: StaticString) {
    unsafe _ = write(2, text.utf8Start, text.utf8CodeUnitCount)
  }

  private static func printError(seed: UInt64) {
    var divisor: UInt64 = 10_000_000_000_000_000_000
    while divisor > 1, seed / divisor == 0 { divisor /= 10 }
    while divisor > 0 {
      var digit = UInt8(48 + seed / divisor % 10)
      unsafe _ = write(2, &digit, 1)
      divisor /= 10
    }
  }
}

internal import Glibc

/// The terminal that `kvctl lock` shares with its command. Only the foreground process group can
/// read it or gets its signals, and the command has a group of its own.
struct ControllingTerminal {
  private let descriptor = unsafe open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC)
  /// Whether the command's group has been put in the foreground.
  private(set) var isLent = false

  /// False if the process has no terminal.
  var isInForeground: Bool { tcgetpgrp(descriptor) == getpgrp() }

  /// Returns false if this process is in the background itself.
  @discardableResult
  mutating func lend(to group: pid_t) -> Bool {
    guard isInForeground, tcsetpgrp(descriptor, group) == 0 else { return false }
    isLent = true
    return true
  }

  /// Also continues the processes of this group that have stopped for lack of the terminal.
  mutating func takeBack() {
    guard isLent else { return }
    isLent = false
    let handler = signal(SIGTTOU, SIG_IGN)
    tcsetpgrp(descriptor, getpgrp())
    signal(SIGTTOU, handler)
    kill(0, SIGCONT)
  }
}

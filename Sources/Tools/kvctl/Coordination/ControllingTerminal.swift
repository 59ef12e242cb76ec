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
  mutating func takeBack(from groups: [pid_t?]) {
    guard isLent else { return }
    isLent = false
    // The login shell has taken the terminal if the calling script has stopped or ended.
    let owner = tcgetpgrp(descriptor)
    guard owner > 1, groups.contains(owner) || (kill(-owner, 0) != 0 && errno == ESRCH) else {
      return
    }
    var blocked = sigset_t()
    var previous = sigset_t()
    unsafe sigaddset(&blocked, SIGTTOU)
    unsafe pthread_sigmask(SIG_BLOCK, &blocked, &previous)
    tcsetpgrp(descriptor, getpgrp())
    unsafe pthread_sigmask(SIG_SETMASK, &previous, nil)
    kill(0, SIGCONT)
  }
}

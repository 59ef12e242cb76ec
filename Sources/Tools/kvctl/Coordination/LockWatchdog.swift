internal import Glibc
internal import KVBase
internal import KVLoop

/// A second `kvctl` process that stops the command of `kvctl lock`, even if the first process has
/// died or is paused.
///
/// It leads the command's process group and starts with all signals blocked. Its standard input
/// carries the command's process ID, and then the times at which the lease may end. It sends
/// SIGTERM to the group when the input ends, or a grace period before the latest time. It sends
/// SIGKILL after that period, and never after that time.
///
/// It also notices the signals that the terminal sends to the group, which `kvctl` does not get.
enum LockWatchdog {
  /// The first argument. The others are the grace period and the first time, in nanoseconds.
  static let marker = "--lock-watchdog"
  /// A message that asks for the last SIGINT or SIGQUIT. The reply is its number, or 0.
  static let interruptQuery: UInt64 = 0

  /// Does not return if the arguments are those of a watchdog.
  static func runIfRequested(_ arguments: [String]) {
    guard arguments.count == 3, arguments[0] == marker, getpgrp() == getpid(),
      let period = UInt64(arguments[1]), var end = UInt64(arguments[2])
    else { return }
    let grace = TimeAmount(nanoseconds: period)
    var command = pid_t?.none
    var message = UInt64(0)
    var interrupt: Int32 = 0
    while let timeout = milliseconds(until: Instant(nanoseconds: end).earlier(by: grace)) {
      var input = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
      let hasInput = unsafe poll(&input, 1, timeout) > 0
      if let command { interrupt = relaySignals(to: command) ?? interrupt }
      guard hasInput else { continue }
      guard unsafe read(STDIN_FILENO, &message, 8) == 8 else { break }
      if command == nil {
        command = pid_t(exactly: message)
      } else if message == interruptQuery {
        _ = unsafe write(STDIN_FILENO, &interrupt, 4)
      } else {
        end = message
      }
    }
    send(SIGTERM, group: getpid(), command: command)
    send(SIGCONT, group: getpid(), command: command)
    let last = min(Instant(nanoseconds: end), SystemClock.instant() + grace)
    while let timeout = milliseconds(until: last) { poll(nil, 0, timeout) }
    send(SIGKILL, group: getpid(), command: command)
  }

  /// Passes the group's signals on to the command's own group, except those that `kvctl` has sent
  /// to both. Returns SIGINT or SIGQUIT if it was among them. Besides the terminal, the sender can
  /// be a nested `kvctl lock`.
  private static func relaySignals(to command: pid_t) -> Int32? {
    var interrupt: Int32?
    for number in [SIGHUP, SIGWINCH, SIGQUIT, SIGINT] {
      var set = sigset_t()
      var noWait = timespec()
      var origin = unsafe siginfo_t()
      unsafe sigaddset(&set, number)
      guard unsafe sigtimedwait(&set, &origin, &noWait) == number,
        unsafe origin._sifields._kill.si_pid != getppid(), !Signals.isIgnored(number)
      else { continue }
      kill(-command, number)
      if number == SIGINT || number == SIGQUIT { interrupt = number }
    }
    return interrupt
  }

  /// Signals the watchdog's group, and the command's own group if it has created one, as
  /// `timeout` and `setsid` do. The watchdog's group is last, because the caller may be in it.
  static func send(_ number: Int32, group: pid_t, command: pid_t?) {
    if let command { kill(-command, number) }
    kill(-group, number)
  }

  /// Returns `nil` if less than 1 ms remains. The result is short, because the timeout of `poll`
  /// does not count the time for which the machine was suspended.
  private static func milliseconds(until time: Instant) -> Int32? {
    let now = SystemClock.instant()
    let remaining = (max(time, now) - now).milliseconds
    return remaining == 0 ? nil : Int32(min(remaining, 50))
  }
}

internal import Glibc
internal import KVCommandLine

/// Starts the commands of `kvctl lock` and `kvctl task work`.
enum ChildProcess {
  /// Starts a process in a process group, or in a new one if `group` is 0. It inherits the
  /// streams that are `nil`. A watchdog has no output, and starts with all signals blocked.
  static func spawn(
    _ words: [String], _ environment: [String: String], group: pid_t, input: Int32? = nil,
    output: Int32? = nil, isWatchdog: Bool = false
  ) -> (process: pid_t, error: Int32) {
    var attributes = posix_spawnattr_t()
    var actions = unsafe posix_spawn_file_actions_t()
    unsafe posix_spawnattr_init(&attributes)
    unsafe posix_spawn_file_actions_init(&actions)
    var blocked = sigset_t()
    var restored = sigset_t()
    // The event loop ignores SIGPIPE. If SIGCHLD were ignored, the exit status would be lost.
    unsafe sigaddset(&restored, SIGPIPE)
    signal(SIGCHLD, SIG_DFL)
    if let input { unsafe posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO) }
    if let output { unsafe posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO) }
    if isWatchdog {
      unsafe sigfillset(&blocked)
      for output in [STDOUT_FILENO, STDERR_FILENO] {
        unsafe posix_spawn_file_actions_addopen(&actions, output, "/dev/null", O_WRONLY, 0)
      }
    }
    unsafe posix_spawnattr_setsigmask(&attributes, &blocked)
    unsafe posix_spawnattr_setsigdefault(&attributes, &restored)
    unsafe posix_spawnattr_setpgroup(&attributes, group)
    let flags = POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP
    unsafe posix_spawnattr_setflags(&attributes, Int16(flags))
    let arguments = unsafe strings(words)
    let variables = unsafe strings(environment.map { "\($0.key)=\($0.value)" })
    var process: pid_t = 0
    let error = unsafe posix_spawnp(&process, words[0], &actions, &attributes, arguments, variables)
    unsafe (arguments + variables).forEach { unsafe free($0) }
    unsafe posix_spawn_file_actions_destroy(&actions)
    unsafe posix_spawnattr_destroy(&attributes)
    return (process, error)
  }

  /// Returns a null-terminated list of C strings, which the caller must free.
  private static func strings(_ texts: [String]) -> [UnsafeMutablePointer<CChar>?] {
    unsafe texts.map {
      unsafe strdup(RawText.bytes($0).map { CChar(truncatingIfNeeded: $0) } + [0])
    }
      + [nil]
  }
}

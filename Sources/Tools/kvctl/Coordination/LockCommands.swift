internal import Glibc
internal import KVBase
internal import KVClient
internal import KVCommandLine

/// The `kvctl` commands `lock`, `fence` and `elect`.
enum LockCommands {
  static let all = [lock, fence, elect]

  private static let flags = [
    Flag(
      "ttl", value: "TIME", default: "10s", isSetting: false,
      "time to live of the lease, after which the next waiter takes over if kvctl has died"),
    Flag(
      "wait", value: "TIME", isSetting: false,
      "give up with exit code 4 after this time; 0 tries once (default: no limit)"),
    Kvctl.keyspaceFlag,
  ]

  private static let lock = Kvctl.command(
    "lock", "run a command while holding a lock",
    examples: [
      ("kvctl lock backup -- ./backup.sh", "wait for the lock, then run the script"),
      ("kvctl lock cron --wait 0 -- ./job.sh", "skip the job if the lock is held"),
    ],
    positionals: [
      Positional("NAME", "name of the lock, without braces"),
      Positional("COMMAND", repeats: true, "command and its arguments, after --"),
    ], flags: flags,
    notes: [
      "Waiters get the lock in order of arrival. The command gets the variable KV_FENCING_TOKEN for"
        + " 'kvctl put --fence'. kvctl forwards signals to it and exits with its exit code.",
      "The command runs in its own process group. If the lease is lost or kvctl dies, the group"
        + " gets SIGTERM, and SIGKILL before the lease can expire. A lost lease gives exit code"
        + " 6. Processes that outlive the command are stopped in the same way.",
    ]
  ) { context in
    let (timeToLive, wait) = try times(context.settings)
    let words = context.settings.positionals
    // The signal that has ended the wait, or 0 once the command gets the signals.
    let interruption = Locked<Int32?>(nil)
    Signals.catchAll([SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGALRM, SIGABRT])
    let isInterrupted: @Sendable () -> Bool = {
      interruption.withLock { number in
        number = number ?? Signals.take().first
        return (number ?? 0) > 0
      }
    }
    let ending = try await Signals.run(until: isInterrupted) {
      try await context.client.withLock(
        words[0], timeToLive: timeToLive, wait: wait, options: context.keyspaceOptions
      ) { lock in
        let isFirst = interruption.withLock { number in
          number = number ?? 0
          return number == 0
        }
        guard isFirst else { throw CancellationError() }
        return try await LockedCommand.run(Array(words.dropFirst()), lock, TimeAmount(timeToLive))
      }
    }
    await context.client.close()
    let number = interruption.withLock { $0 ?? 0 }
    exit(after: ending ?? .init(status: 128 + number, signal: number, isShared: true))
  }

  /// A shell ends its script after Ctrl-C only if it has got the signal too, and its command has
  /// died of it. The shell reports the same status as for an exit.
  private static func exit(after ending: LockedCommand.Ending) -> Never {
    guard ControllingTerminal().isInForeground else { _exit(ending.status) }
    Signals.unblock(SIGINT)
    if let number = ending.interrupt { kill(0, number) }
    let isCtrlC = ending.interrupt == SIGINT || Signals.hasCaughtCtrlC
    if ending.signal == SIGINT, isCtrlC || ending.isShared {
      signal(SIGINT, SIG_DFL)
      raise(SIGINT)
    }
    _exit(ending.status)
  }

  private static let fence = Kvctl.command(
    "fence", "stop earlier holders of a lock from writing a key",
    examples: [("kvctl fence job=$KV_FENCING_TOKEN report", "run this before reading report")],
    positionals: [
      Positional("FENCE", "name of the lock and its fencing token, as NAME=TOKEN"),
      Positional("KEY", "key whose guard is raised; keys with one hash tag share a guard"),
    ], flags: [Kvctl.keyspaceFlag, Kvctl.hexFlag],
    notes: [
      "Writes with --fence and a lower token are then refused. The exit code is 4 if the guard"
        + " has already seen a higher token."
    ]
  ) { context in
    let fence = try GuardedWrite.fence(context.positional(0) ?? "")
    let key = try context.bytes(context.positional(1) ?? "", "the key")
    try await context.client.raise(fence, for: key.array, options: context.keyspaceOptions)
    let json = JSON.object(context.members("key", key) + [.init("token", .unsigned(fence.token))])
    Console.out((context.form == .json ? json.line : "OK") + "\n")
    return .ok
  }

  private static let elect = Kvctl.command(
    "elect", "campaign in an election, or follow its leader",
    examples: [
      ("kvctl elect scheduler host1", "become the leader, until interrupted"),
      ("kvctl elect scheduler --observe", "print the leader and each change"),
    ],
    positionals: [
      Positional("NAME", "name of the election, without braces"),
      Positional("VALUE", optional: true, "value that observers see while this candidate leads"),
    ], flags: [Flag("observe", isSetting: false, "follow the leader without campaigning")] + flags,
    notes: [
      "A line has the word leader, the value and the fencing token, separated by tabs, or the word"
        + " none. A candidate prints its line when it is elected, and resigns when it is"
        + " interrupted. The exit code is 6 if it loses its lease."
    ]
  ) { context in
    let name = context.positional(0) ?? ""
    let options = context.keyspaceOptions
    guard context.settings.isOn("observe") == (context.positional(1) == nil) else {
      throw UsageError("usage: kvctl elect NAME VALUE, or kvctl elect NAME --observe")
    }
    let (timeToLive, wait) = try times(context.settings)
    let value = try context.positional(1).map { try context.bytes($0, "the value").array }
    try await Signals.runUntilInterrupted {
      guard let value else {
        for try await leader in try context.client.leaders(of: name, options: options) {
          show(leader.map { ($0.value, $0.token) }, context)
        }
        return
      }
      try await context.client.withLeadership(
        name, value: value, timeToLive: timeToLive, wait: wait, options: options
      ) { lock in
        show((value, lock.token), context)
        while true { try await Task.sleep(for: .seconds(3600)) }
      }
    }
    return .ok
  }

  private static func times(_ settings: Settings) throws(UsageError) -> (Duration, wait: Duration?)
  {
    let timeToLive = try settings.duration("ttl", atLeast: .milliseconds(100)) ?? .seconds(10)
    return (timeToLive, try settings.duration("wait", allowsZero: true))
  }

  private static func show(_ leader: (value: [UInt8], token: UInt64)?, _ context: Context) {
    var line = "none"
    var members = [JSON.Member("leader", .null)]
    if let (value, token) = leader {
      line = "leader\t\(context.cell(Bytes(value)))\t\(token)"
      members = context.members("leader", Bytes(value)) + [.init("token", .unsigned(token))]
    }
    Console.out((context.form == .json ? JSON.object(members).line : line) + "\n")
  }
}

internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine

/// The `kvctl lease` commands.
enum LeaseCommands {
  static let all = [grant, renew, revoke, timeToLive]

  private static let leaseArgument = Positional("LEASE", "lease printed by 'kvctl lease grant'")
  private static let endedNote = "The exit code is 3 if the lease has expired or was revoked."

  private static let grant = Kvctl.command(
    "lease grant", "create a lease and print it",
    examples: [("kvctl lease grant web/1 --ttl 30s", "create a lease for the key web/1")],
    positionals: [
      Positional(
        "KEY",
        "the lease can hold this key and keys with its hash tag, or any key of a pinned keyspace"
      )
    ],
    flags: [
      Flag(
        "ttl", value: "TIME", default: "10s", isSetting: false,
        "how long the lease lasts after the grant and after each renewal"),
      Kvctl.keyspaceFlag, Kvctl.hexFlag,
    ],
    notes: ["Attach keys with 'kvctl put --lease'. They are deleted when the lease ends."]
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key").array
    let time = try context.settings.duration("ttl", atLeast: .milliseconds(1)) ?? .seconds(10)
    let lease = try await context.client.grantLease(
      for: key, timeToLive: time, options: context.keyspaceOptions)
    return try report(lease, time, as: lease.description, context)
  }

  private static let renew = Kvctl.command(
    "lease renew", "restart the time to live of a lease",
    examples: [
      ("kvctl lease renew 42@web/1", "renew once"),
      ("kvctl lease renew 42@web/1 --keep-alive", "renew until interrupted"),
    ],
    positionals: [leaseArgument],
    flags: [
      Flag(
        "keep-alive", isSetting: false,
        "keep renewing until interrupted; the exit code is 6 if the lease is lost meanwhile"),
      Kvctl.keyspaceFlag,
    ], notes: [endedNote]
  ) { context in
    let lease = try lease(context.positional(0))
    let options = context.keyspaceOptions
    let time = try await context.client.renew(lease, options: options)
    let code = try report(lease, time, as: "OK", context)
    guard context.settings.isOn("keep-alive") else { return code }
    try await Signals.runUntilInterrupted {
      try await context.client.keepAlive(lease, options: options)
    }
    return code
  }

  private static let revoke = Kvctl.command(
    "lease revoke", "end a lease and delete its keys",
    examples: [("kvctl lease revoke 42@web/1", "delete the lease's keys now")],
    positionals: [leaseArgument], flags: [Kvctl.keyspaceFlag], notes: [endedNote]
  ) { context in
    let lease = try lease(context.positional(0))
    let existed = try await context.client.revoke(lease, options: context.keyspaceOptions)
    return try report(lease, existed ? .zero : nil, as: "OK", context)
  }

  private static let timeToLive = Kvctl.command(
    "lease ttl", "print the remaining time of a lease",
    examples: [("kvctl lease ttl 42@web/1", "print the time until the lease expires")],
    positionals: [leaseArgument], flags: [Kvctl.keyspaceFlag], notes: [endedNote]
  ) { context in
    let lease = try lease(context.positional(0))
    let time = try await context.client.timeToLive(of: lease, options: context.keyspaceOptions)
    let text = Measure.show(milliseconds: TimeAmount(time ?? .zero).milliseconds)
    return try report(lease, time, as: text, context)
  }

  static func lease(_ text: String?) throws(UsageError) -> Lease {
    guard let lease = Lease(text ?? "") else {
      throw UsageError(
        "invalid lease '\(text ?? "")': expected NUMBER@KEY, as printed by 'kvctl lease grant'")
    }
    return lease
  }

  /// Prints `text`, or the lease and its remaining `time` as JSON. Throws if the lease has ended.
  private static func report(
    _ lease: Lease, _ time: Duration?, as text: String, _ context: Context
  ) throws(KVError) -> ExitCode {
    guard let time else {
      let keyspace = context.keyspaceOptions.keyspace
      throw KVError(
        .rejected, .notFound,
        "lease \(lease) does not exist in keyspace '\(keyspace)': it has expired or was revoked")
    }
    let json = JSON.object([
      "lease": .text(lease.description), "ttl_ms": .unsigned(TimeAmount(time).milliseconds),
    ])
    Console.out((context.form == .json ? json.line : text) + "\n")
    return .ok
  }
}

/// The flags `--lease` and `--fence`, which turn a write into a transaction.
enum GuardedWrite {
  static let leaseFlag = Flag(
    "lease", value: "LEASE", isSetting: false,
    "in a cp keyspace, delete the key when this lease ends; see 'kvctl lease grant'")
  static let fenceFlag = Flag(
    "fence", value: "NAME=TOKEN", isSetting: false,
    "in a cp keyspace, refuse the write with exit code 4 if the key was written with a higher"
      + " fencing token of the lock NAME; see 'kvctl lock'")

  /// Performs `operation` with those of the two flags that the command has been given.
  static func perform(
    _ operation: ClientOperation, _ options: CallOptions, _ context: Context
  ) async throws -> Outcome {
    func flag(_ name: String) -> String? {
      context.settings.all.first { $0.name == name }?.values.first
    }
    guard case .mutate(let key, let mutation) = operation, (flag("lease") ?? flag("fence")) != nil
    else { return await context.client.perform(operation, options) }
    var options = options
    var lifetime = Lifetime.standard
    if let text = flag("lease") {
      if options.timeToLive != nil { throw UsageError("--lease and --ttl cannot be used together") }
      lifetime = .lease(try LeaseCommands.lease(text).core)
    } else if let time = options.timeToLive {
      lifetime = .timeToLive(milliseconds: time.milliseconds)
      options.timeToLive = nil
    }
    let given = try flag("fence").map { try fence($0) }
    return try await context.client.performGuarded(
      mutation, key: key, lifetime: lifetime, fence: given, options: options)
  }

  static func fence(_ text: String) throws(UsageError) -> Fence {
    guard let parsed = Fence(parsing: text) else {
      throw UsageError("invalid fence '\(text)': expected NAME=TOKEN, as in job=$KV_FENCING_TOKEN")
    }
    return parsed
  }
}

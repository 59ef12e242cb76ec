internal import KVBase
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// The `kvctl moves` and `kvctl ring` commands, which show and control replica moves and placement.
enum MoveCommands {
  static let all: [Subcommand] = [list, pause, resume, abort, limit, ring]

  static let list = Kvctl.command(
    "moves", "list the replicas that are moving, with their progress",
    examples: [
      ("kvctl moves", "the same as 'kvctl moves ls'"),
      ("kvctl moves --wait 10m", "follows them until none is left"),
    ],
    flags: [
      Flag(
        "wait", value: "TIME", isSetting: false,
        "wait until nothing is left to move; exit code 6 where TIME is up first")
    ],
    notes: [
      "STAGE, where there are ap keyspaces: 'announced' (all replicas learn of the move), 'ap copy'"
        + " (the new one is filled), 'ap joint' (quorums of old and new replicas count). Then, in"
        + " every cluster, 'cp' (the new replica catches up as a learner and becomes a voter)."
        + " COPIED compares sizes of files, and is an estimate."
    ]
  ) { context in
    let cluster = Administration(context)
    guard let wait = try context.settings.duration("wait") else {
      return cluster.show(MovesListing(try await cluster.status()))
    }
    var screen = LiveText()
    var last: MovesListing?
    let isSettled = try await cluster.wait(wait) { status in
      let listing = MovesListing(status)
      screen.show(listing.text(width: 80))
      if !Console.isErrorTerminal, listing.obstacles != last?.obstacles {
        for obstacle in listing.obstacles { Console.say(obstacle) }
      }
      last = listing
      return listing.isSettled
    }
    screen.show("")
    if let last { cluster.show(last) }
    return isSettled ? .ok : .unknown
  }

  static let pause = control(
    "pause", "let no further move begin", .pauseMoves(true),
    "Moves that are under way go on to their end, and a replaced disk is still filled. No other"
      + " move begins until 'kvctl moves resume'.")

  static let resume = control(
    "resume", "let moves begin again", .pauseMoves(false),
    "Replicas move until every node has its share: 'kvctl moves' shows them.")

  static let abort = control(
    "abort", "undo the moves that are under way, and pause", .abortMoves,
    "Moves under way are undone, except those that replace a lost replica; finished ones stay."
      + " Moves are paused. To call off a join, 'kvctl members remove ID'; to call off a removal,"
      + " 'kvctl members undrain ID'. Then 'kvctl moves resume'.")

  private static func control(
    _ name: String, _ summary: String, _ command: MetaCommand, _ effect: String
  ) -> Subcommand {
    Kvctl.command(
      "moves \(name)", summary, examples: [("kvctl moves \(name)", "in the whole cluster")],
      notes: [effect]
    ) { context in
      let cluster = Administration(context)
      try await cluster.change(command)
      return cluster.done(effect)
    }
  }

  static let limit = Kvctl.command(
    "moves limit", "set how many partitions move at once, and how fast",
    examples: [
      ("kvctl moves limit --at-once 2 --rate 10MiB", "gently"),
      ("kvctl moves limit --at-once 0 --rate 0", "the defaults again"),
    ],
    flags: [
      Flag(
        "at-once", value: "N", isSetting: false, "partitions; a replaced disk is not held to it"),
      Flag(
        "rate", value: "BYTES", isSetting: false,
        "a second, of snapshots and ap copies that a node receives, and snapshots that it sends"),
    ],
    notes: [
      "The defaults are 4 partitions, 12 where there are ap keyspaces, and 50MiB; the least rate is"
        + " 1MiB. A node that is busy goes below the rate by itself."
    ]
  ) { context in
    let cluster = Administration(context)
    let atOnce = try context.settings.integer("at-once", in: 0...UInt16(Limits.partitions))
    let rate = try context.settings.bytes("rate")
    if let rate, rate != 0, !Limits.transferRates.contains(rate) {
      throw context.settings.wrong("rate", "1MiB to 4GiB, or 0 for the default")
    }
    guard atOnce != nil || rate != nil else {
      throw UsageError("give --at-once, --rate or both; 'kvctl moves' shows the present limits")
    }
    var map = try await cluster.status().view.map
    let command = MetaCommand.limitMoves(
      atOnce: atOnce ?? map.movePolicy.atOnce,
      bytesPerSecond: rate.map { UInt64($0) } ?? map.movePolicy.bytesPerSecond)
    try await cluster.change(command)
    _ = map.apply(command)
    return cluster.done(MovesListing.limits(map))
  }

  static let ring = Kvctl.command(
    "ring", "show which nodes hold which partitions",
    examples: [
      ("kvctl ring", "a picture, with a row for each node"),
      ("kvctl ring -o table", "a row for each partition"),
    ],
    notes: ["Partitions are equal ranges of the ring, in order: 'kvctl where' gives that of a key."]
  ) { context in
    let cluster = Administration(context)
    return cluster.show(
      RingListing(try await cluster.status(), listsPartitions: context.form == .table))
  }
}

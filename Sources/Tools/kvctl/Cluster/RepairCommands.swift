internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVClusterReports
internal import KVCommand
internal import KVCommandLine
internal import KVLeaderless
internal import KVWire

/// The `kvctl hints` and `kvctl repair` commands, which show and drive the convergence of ap
/// replicas.
enum RepairCommands {
  static let all: [Subcommand] = [hints, repair]

  static let hints = Kvctl.command(
    "hints", "show the hints and held writes stored for unreachable nodes",
    examples: [("kvctl hints", "show records, bytes and age per node")],
    notes: [
      "In an ap keyspace, a hint records a write that an unreachable node missed. Hints are"
        + " delivered as soon as the node returns. They are dropped after 3 hours, or when their"
        + " size exceeds the limit set by 'kvnode --hint-keep'. Anti-entropy then repairs the"
        + " replica automatically.",
      "A second table lists the writes that nodes hold for sloppy keyspaces. They are kept until"
        + " a replica confirms them. Their JSON lines have \"held_by\".",
    ]
  ) { context in
    let options = try ClusterCommands.statusOptions(context)
    let view = try await context.client.map(options)
    let rows = try await ClusterStatus.permittedRows(view, context.client, options)
    let list = HintList(rows)
    let held = HolderStatus(ClusterStatus(view: view, rows: rows))
    if context.form == .json {
      for (keeper, hint) in list.hints { Console.out(hint.json(keptBy: keeper).line + "\n") }
      for json in held.json { Console.out(json.line + "\n") }
    } else {
      Console.out(list.text() + (held.writes > 0 ? "\n" : "") + held.text())
    }
    for row in rows where row.report == nil {
      Console.err("cannot list the hints stored on \(row.node.node): \(row.problem)")
    }
    return .ok
  }

  static let repair = Kvctl.command(
    "repair", "compare and repair the replicas of ap keyspaces",
    examples: [
      ("kvctl repair --dry-run", "report differences without repairing"),
      ("kvctl repair -k carts", "repair one keyspace"),
    ],
    flags: [
      Flag("keyspace", short: "k", value: "NAME", isSetting: false, "repair only this keyspace"),
      Flag("dry-run", isSetting: false, "compare the replicas without changing them"),
      Flag(
        "restore", isSetting: false,
        "keep the records that cannot be repaired automatically, by writing them again to all"
          + " replicas"),
    ],
    notes: [
      "Replicas converge automatically, but anti-entropy skips older records that it has already"
        + " synchronized. This command compares all records, so it also finds older records that"
        + " were lost to disk damage or manual changes. It never deletes data.",
      "If such an older record is missing on a replica, the command lists it but cannot repair it"
        + " automatically. Either that replica lost the record, or the other replicas missed its"
        + " deletion. To keep the listed records, use --restore. Otherwise delete them yourself.",
      "--restore never rewrites a counter, because that could add twice. Read a listed counter with"
        + " 'kvctl get --replicas', delete it, and add its value again.",
      "Exits with 5 if a node was unreachable, so that its replicas were not compared. Otherwise"
        + " exits with 1 if any records could not be repaired automatically and were not restored.",
    ]
  ) { context in
    let isDryRun = context.settings.isOn("dry-run")
    let restores = context.settings.isOn("restore")
    if isDryRun, restores { throw UsageError("--restore and --dry-run cannot be used together") }
    let view = try await context.client.map(context.baseOptions.core())
    let run = Run(context: context, isDryRun: isDryRun, restores: restores, map: view.map)
    let name: String? = context.settings.text("keyspace")
    if restores, let name, run.conflict(of: name) == .counter { throw UsageError(counterAdvice) }
    return try await run.repair(try keyspaces(view, name))
  }

  private static let counterAdvice: String =
    "--restore cannot rewrite a counter, because that could add twice; read its value with 'kvctl"
    + " get --replicas', remove it with 'kvctl del', and add the value with 'kvctl incr'"

  private static func keyspaces(
    _ view: ClusterView, _ name: String?
  ) throws(UsageError) -> [String] {
    if let name { return [name] }
    guard !view.map.hasUnknownKeyspaces else {
      throw UsageError("a keyspace has an unknown mode: upgrade this program, or name a keyspace")
    }
    let names = view.map.keyspaces.filter { $0.mode == .ap }.map(\.name)
    if names.isEmpty { throw UsageError("no ap keyspace exists, and cp keyspaces need no repair") }
    return names
  }

  private struct Run {
    let context: Context
    let isDryRun: Bool
    let restores: Bool
    let map: ClusterMap

    func conflict(of keyspace: String) -> KVBase.ConflictPolicy? {
      map.keyspace(named: keyspace)?.apSettings.conflict
    }

    func repair(_ keyspaces: [String]) async throws -> ExitCode {
      var summary = RepairSummary(isDryRun: isDryRun)
      var progress = Progress("repair")
      let partitions: Int = map.partitions
      var listsCounters: Bool = false
      for (at, keyspace) in keyspaces.enumerated() {
        let hasCounters: Bool = conflict(of: keyspace) == .counter
        for partition in 0..<partitions {
          let done = Double(at * partitions + partition) / Double(keyspaces.count * partitions)
          var after: Bytes?
          repeat {
            progress.update(count: summary.compared, share: done)
            var step = try await self.step(keyspace, partition, after, &progress)
            // A response lists only some of the records that need restoring. Compare the same key
            // range again until none is left.
            while restores, !hasCounters,
              step.records.contains(where: { !$0.held.found.values.isEmpty })
            {
              summary.addBeforeRepetition(step)
              for record in step.records where !record.held.found.values.isEmpty {
                try await restore(record, keyspace, clock: step.clock)
                summary.countRestoredRecord()
              }
              step = try await self.step(keyspace, partition, after, &progress)
            }
            if !step.records.isEmpty { progress.clear() }
            for record in step.records { show(record, keyspace) }
            if hasCounters, step.undecided > 0 { listsCounters = true }
            summary.add(step)
            after = step.next
          } while after != nil
        }
      }
      progress.clear()
      if context.form == .json {
        Console.out(summary.json(seconds: progress.seconds).line + "\n")
      } else {
        Console.out(summary.text(seconds: progress.seconds) + "\n")
      }
      if listsCounters { Console.err("note: \(RepairCommands.counterAdvice)") }
      return summary.exitCode
    }

    private func step(
      _ keyspace: String, _ partition: Int, _ after: Bytes?, _ progress: inout Progress
    ) async throws -> RepairStep {
      let options = CallOptions(keyspace: keyspace, timeout: TimeAmount(context.timeout))
      let outcome = await context.client.perform(
        .repair(PartitionID(UInt16(partition)), after: after, isDryRun: isDryRun), options)
      guard case .repair(let step) = outcome else {
        progress.clear()
        throw KVError(outcome)
      }
      return step
    }

    /// Rewrites the record's surviving values as new writes, so that all replicas accept them.
    private func restore(
      _ record: UndecidedRecord, _ keyspace: String, clock: HybridTime
    ) async throws {
      var options = CallOptions(keyspace: keyspace, timeout: TimeAmount(context.timeout))
      options.consistency = .all
      if conflict(of: keyspace) == .set { options.set = SetRow.parts(of: record.held.key)?.set }
      // The first put supersedes all existing values. The remaining puts have no context, so they
      // become its siblings again.
      options.context = record.held.found.context.isEmpty ? nil : record.held.found.context
      for value in record.held.found.values {
        options.timeToLive = Expiry(value)?.timeToLive(at: clock.milliseconds)
        let outcome = await context.client.perform(
          .mutate(key: record.held.key, .put(value: value.value ?? Bytes())), options)
        guard case .stored = outcome else { throw KVError(outcome) }
        options.context = nil
      }
    }

    private func show(_ record: UndecidedRecord, _ keyspace: String) {
      let row = conflict(of: keyspace) == .set ? SetRow.parts(of: record.held.key) : nil
      let key: Bytes = row?.set ?? record.held.key
      if context.form == .json {
        func nodes(_ nodes: [NodeID]) -> JSON {
          .array(nodes.map { .unsigned(UInt64($0.rawValue)) })
        }
        let versions = record.held.found.values.map { JSON.text("\($0.version)") }
        var members: [JSON.Member] = [.init("keyspace", .text(keyspace))]
        members += context.members("key", key)
        if let row { members += context.members("member", row.member) }
        members += [
          .init("versions", .array(versions)), .init("held_by", nodes(record.holders)),
          .init("missing_on", nodes(record.others)),
        ]
        return Console.out(JSON.object(members).line + "\n")
      }
      func names(_ nodes: [NodeID]) -> String { nodes.map { "\($0)" }.joined(separator: ", ") }
      let member: String = row.map { "member \(context.cell($0.member)) of " } ?? ""
      Console.out(
        "\(member)\(context.cell(key)) in \(keyspace): held by \(names(record.holders)), missing"
          + " on \(names(record.others))\n")
    }
  }
}

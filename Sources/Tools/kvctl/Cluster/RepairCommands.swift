internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVQuorum
internal import KVWire

/// The `kvctl hints` and `kvctl repair` commands, which show and drive the convergence of ap
/// replicas.
enum RepairCommands {
  static let all: [Subcommand] = [hints, repair]

  static let hints = Kvctl.command(
    "hints", "show what nodes keep for others that were away",
    examples: [("kvctl hints", "records, bytes and age, by node")],
    notes: [
      "Only ap keyspaces have hints. A node that is back gets its own at once. What is owed for"
        + " more than 3 hours, or is more than 'kvnode --hint-keep', is forgotten: it comes by a"
        + " comparison of all replicas, which needs no command."
    ]
  ) { context in
    let options = try ClusterCommands.asking(context)
    let view = try await context.client.map(options)
    let rows = await ClusterCommands.rows(view, context.client, options)
    let list = HintList(rows)
    if context.form == .json {
      for (keeper, hint) in list.hints { Console.out(hint.json(keptBy: keeper).line + "\n") }
    } else {
      Console.out(list.text())
    }
    for row in rows where row.report == nil {
      Console.say("what \(row.node.node) keeps for others is not listed: \(row.problem)")
    }
    return .ok
  }

  static let repair = Kvctl.command(
    "repair", "compare all records of ap keyspaces, and make replicas equal",
    examples: [
      ("kvctl repair --dry-run", "what differs; nothing is changed"),
      ("kvctl repair -k carts", "one keyspace"),
    ],
    flags: [
      Flag("keyspace", short: "k", value: "NAME", isSetting: false, "only this one"),
      Flag("dry-run", isSetting: false, "compare only"),
      Flag(
        "restore", isSetting: false,
        "write again what some replicas hold and others have lost, as of now"),
    ],
    notes: [
      "Replicas become equal by themselves. This also looks at old records, which they compare no"
        + " more: what a damaged disk or a hand has removed. It never deletes. Where one replica"
        + " lacks an old record it is listed and left as it is: it was lost there, or deleted"
        + " everywhere else but here, and only you can tell.",
      "It exits with 5 where a node was not reached, and so not compared, else with 1 where such"
        + " records are left.",
    ]
  ) { context in
    let isDryRun = context.settings.isOn("dry-run")
    let restores = context.settings.isOn("restore")
    if isDryRun, restores { throw UsageError("--restore writes, and --dry-run does not: give one") }
    let view = try await context.client.map(CallOptions(timeout: TimeAmount(context.timeout)))
    let run = Run(
      context: context, isDryRun: isDryRun, restores: restores, partitions: view.map.partitions)
    return try await run.repair(try keyspaces(view, context.settings.text("keyspace")))
  }

  private static func keyspaces(
    _ view: ClusterView, _ name: String?
  ) throws(UsageError) -> [String] {
    if let name { return [name] }
    let names = view.map.keyspaces.filter { $0.mode == .ap }.map(\.name)
    if names.isEmpty { throw UsageError("there is no ap keyspace: others need no repair") }
    return names
  }

  private struct Run {
    let context: Context
    let isDryRun: Bool
    let restores: Bool
    let partitions: Int

    func repair(_ keyspaces: [String]) async throws -> ExitCode {
      var summary = RepairSummary(isDryRun: isDryRun)
      var progress = Progress("repair")
      for (at, keyspace) in keyspaces.enumerated() {
        for partition in 0..<partitions {
          let done = Double(at * partitions + partition) / Double(keyspaces.count * partitions)
          var after: Bytes?
          repeat {
            progress.update(count: summary.compared, share: done)
            var step = try await self.step(keyspace, partition, after, &progress)
            // A response lists a limited number of undecided records, so repeat the step until none
            // is left to restore.
            while restores, step.records.contains(where: { !$0.held.found.values.isEmpty }) {
              summary.addBeforeRepetition(step)
              for record in step.records where !record.held.found.values.isEmpty {
                try await restore(record, keyspace, clock: step.clock)
                summary.restoredOne()
              }
              step = try await self.step(keyspace, partition, after, &progress)
            }
            if !step.records.isEmpty { progress.clear() }
            for record in step.records { show(record, keyspace) }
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
      return summary.ending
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
      if context.form == .json {
        func nodes(_ nodes: [NodeID]) -> JSON {
          .array(nodes.map { .unsigned(UInt64($0.rawValue)) })
        }
        let versions = record.held.found.values.map { JSON.text("\($0.version)") }
        let members: [JSON.Member] =
          [.init("keyspace", .text(keyspace))] + context.members("key", record.held.key)
          + [
            .init("versions", .array(versions)), .init("held_by", nodes(record.holders)),
            .init("missing_on", nodes(record.others)),
          ]
        return Console.out(JSON.object(members).line + "\n")
      }
      func names(_ nodes: [NodeID]) -> String { nodes.map { "\($0)" }.joined(separator: ", ") }
      Console.out(
        "\(context.cell(record.held.key)) in \(keyspace): held by \(names(record.holders)), missing"
          + " on \(names(record.others))\n")
    }
  }
}

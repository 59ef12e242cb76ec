internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVJSONForms
internal import KVSaga
internal import KVWire

/// The `kvctl txn` command.
enum TransactionCommand {
  static let command = Kvctl.command(
    "txn", "compare, read and write several keys atomically",
    examples: [
      ("kvctl txn transfer.json", "run the transaction in a file"),
      ("kvctl txn -k config -o json < update.json", "read standard input and print JSON"),
    ],
    positionals: [
      Positional("FILE", optional: true, "transaction in JSON, or - for standard input (default)")
    ],
    flags: [Kvctl.keyspaceFlag] + Kvctl.readFlags
      + [Kvctl.sessionFlag, Kvctl.hexFlag, Kvctl.metaFlag],
    notes: [
      "A transaction is a JSON object with the lists \"compare\", \"then\" and \"else\". A"
        + " comparison is {\"key\": K, \"op\": \">=\", \"number\": 30}, or has \"value\","
        + " \"version\" or \"exists\" instead of \"number\". An operation is {\"put\": {\"key\": K,"
        + " \"value\": V}}, or get, range, delete, delete_range, add, append, expire or persist.",
      "With <, <=, > or >=, an unquoted \"value\" such as 59.5 compares numbers, and a quoted one"
        + " compares bytes. If numbers are ordered and the stored value is not a number, nothing is"
        + " changed, and the exit code is 4.",
      "A transaction can use any keys of a cp keyspace. It is cheaper if they are in one"
        + " partition, as {user1}/a and {user1}/b are. One that uses a lease requires that.",
      "If a comparison does not hold, the else operations run, their results are printed, and the"
        + " exit code is 4. If an operation fails, nothing is changed or printed, and the exit code"
        + " is also 4. Only a transaction without writes can use the levels session and stale.",
      Kvctl.unknownNote,
    ]
  ) { context in
    let transaction = try read(context)
    let outcome = await context.client.perform(
      .transaction(transaction), try options(context, isWrite: !transaction.isReadOnly))
    guard case .applied(.transaction(let result), let receipt) = outcome else {
      throw failure(KVError(outcome, of: transaction), context)
    }
    let report = TransactionReport(transaction, result)
    context.printReceipt(receipt, version: report.version)
    if context.form == .json {
      let members =
        report.members(context.jsonForm) + (context.showsMeta ? context.members(receipt) : [])
      Console.out(JSON.object(members).line + "\n")
    } else {
      Console.out(report.text(context))
      for step in report.steps where context.showsMeta && report.version == nil {
        guard let version = step.result.writtenVersion else { continue }
        Console.err("key '\(context.cell(step.key))', version \(version)")
      }
    }
    if result.results == nil {
      Console.err(
        "kvctl: the transaction took effect, but its results are no longer available: the first"
          + " response was lost, and they were too large to keep for the retry")
    }
    if transaction.isReadOnly {
      try context.remember(receipt, result.indexes)
    } else {
      try RecordCommands.afterWrite { try context.remember(receipt, result.indexes) }
    }
    return result.succeeded ? .ok : .conflict
  }

  /// The standard output stays empty, by which scripts tell this case from a failed comparison.
  private static func failure(_ error: KVError, _ context: Context) -> KVError {
    guard let operation: KVError.FailedOperation = error.failedOperation else { return error }
    if context.form == .json {
      Console.err(JSON.object([operation.member(context.jsonForm)]).line)
    }
    var error: KVError = error
    error.message += " (key '\(context.cell(Bytes(operation.key)))')"
    return error
  }

  private static func read(_ context: Context) throws(UsageError) -> Transaction {
    let path = context.positional(0) ?? "-"
    if path == "-", Console.isInputTerminal {
      Console.err("type the transaction in JSON, then press Ctrl-D")
    }
    let text = try Console.readText(path)
    do {
      return try TransactionFile(isHexadecimal: context.isHexadecimal).parse(text)
    } catch {
      throw UsageError("\(path == "-" ? "standard input" : path): \(error)")
    }
  }

  private static func options(_ context: Context, isWrite: Bool) throws(UsageError) -> CallOptions {
    let flag = ["after", "max-age"].first { context.settings.setting($0).origin == .flag }
    if isWrite, let flag {
      throw UsageError("--\(flag) applies only to a transaction without writes")
    }
    return try context.options(isWrite: isWrite)
  }
}

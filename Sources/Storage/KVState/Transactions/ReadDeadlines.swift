internal import KVBase
internal import KVCommand
internal import KVLeaderless

extension PublishedGroup {
  /// Adds the deadlines to the `result` of a plain read. If `command` is a transaction, it has no
  /// result yet and runs here.
  ///
  /// `swept` has the requested keys whose records the result omits. They count as overdue, so a
  /// linearizable read waits for their deletion. Watchers then get the `expire` event even if the
  /// reader puts the key again.
  func complete<Store>(
    _ command: ReadCommand, _ result: ReadResult?, swept: [Bytes] = [],
    by clock: ReadClock, from source: RecordSource<Store>
  ) throws(Interruption) -> AppliedRead {
    var source = source
    var swept = swept
    var read = AppliedRead(result ?? .keyspaceDropped, at: appliedIndex)
    var met = result?.expiringRecords(of: command) ?? []
    if case .transaction(let transaction) = command, !dropped.contains(transaction.keyspace) {
      read.result = .transaction(
        try run(transaction, by: clock, on: source, met: &met, swept: &swept))
      if !sagaLocks.isEmpty { read.sagaLocks = sagaLocks }
    }
    read.deadlines = try source.deadlines(
      of: met, in: command.keyspace, mayHaveIntents: mayHaveIntents)
    for key in swept { read.deadlines.append((key, 1)) }
    read.meetsLock = !parts.isEmpty && parts.conflict(with: Footprint(command, read.result))
    return read
  }

  private func run<Store>(
    _ transaction: Transaction, by clock: ReadClock, on source: RecordSource<Store>,
    met: inout [ScannedRecord],
    swept: inout [Bytes]
  ) throws(Interruption) -> CommandResult {
    if let refusal = progress.transactionRefusal { return refusal }
    // The second round of an atomic read needs only the time.
    if transaction.comparisons.isEmpty, transaction.then.isEmpty {
      return .transaction(
        TransactionResult(
          version: progress.recordVersion, succeeded: true,
          elapsedMilliseconds: progress.elapsedMilliseconds, results: []))
    }
    var context = progress.readContext
    context.expiredThrough = expiredTime(for: clock)
    context.mayHaveIntents = mayHaveIntents
    var overlay = RecordOverlay(source, context)
    var executor = TransactionExecutor<Store>(transaction, context)
    let result: CommandResult
    do throws(Interruption) {
      result = try executor.run(on: &overlay)
    } catch {
      guard case .failed(let failure) = error else { throw error }
      result = failure
    }
    for slot in overlay.slots where slot.name.keyspace == transaction.keyspace {
      if slot.hasExpired { swept.append(slot.name.key) }
      guard let record = slot.record, record.canExpire else { continue }
      met.append(ScannedRecord(key: slot.name.key, record: record))
    }
    return result
  }
}

extension GroupProgress {
  var readContext: EntryContext {
    EntryContext(
      version: recordVersion, elapsedMilliseconds: elapsedMilliseconds, rules: version, isRead: true
    )
  }
}

extension ReadResult {
  fileprivate func expiringRecords(of command: ReadCommand) -> [ScannedRecord] {
    switch (command, self) {
    case (.pending(let plain), _): expiringRecords(of: plain)
    case (.get(_, let key), .record(let record?)) where record.canExpire:
      [ScannedRecord(key: key, record: record)]
    case (.multiGet(_, let keys), .records(let records)):
      zip(keys, records).compactMap { key, record in
        record.flatMap { $0.canExpire ? ScannedRecord(key: key, record: $0) : nil }
      }
    case (_, .page(let records, _)): records.filter(\.record.canExpire)
    default: []
    }
  }
}

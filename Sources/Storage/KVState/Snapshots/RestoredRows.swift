package import KVBase
package import KVCommand
package import KVLeaderless
internal import KVSaga

/// Decodes the rows of a backup for a restore. A row that passes can be stored and loaded safely.
package enum RestoredRows {
  /// Returns the record of each row of a cp page.
  package static func cpRecords(in page: BackupPage) throws(WireError) -> [Record] {
    var records: [Record] = []
    for row in page.rows {
      let embedsKey = [.sagaState, .deadlines, .history].contains(row.keyspace)
      let limit = embedsKey ? Limits.rowKeyBytes : Limits.keyBytes
      guard (1...limit).contains(row.key.count) else { throw .invalid("length of a row's key") }
      guard row.keyspace != .transactions else { throw .invalid("row of a transaction") }
      guard row.keyspace != .staging else { throw .invalid("row of a large write") }
      records.append(try row.checkedRecord())
    }
    // A group must be able to load its saga rows whenever it starts.
    let sagaRows = page.rows.filter(\.isSagaRow)
    guard (try? SagaTable(.meta, ReplicaLimits(), rows: sagaRows)) != nil else {
      throw .invalid("saga row")
    }
    // Apply rules increment these numbers, and rely on the checks that preceded the saga's start.
    for (row, record) in zip(page.rows, records)
    where row.isSagaRow || row.keyspace == .parkedSagas {
      if row.keyspace == .sagaState {
        guard row.key[0] == SagaRowName.Kind.endTime.rawValue else { continue }
        var reader = ByteReader(record.value)
        guard try reader.read(UInt64.self) < 1 << 62 else { throw .invalid("end time of a saga") }
        continue
      }
      if row.keyspace != .parkedSagas, try EndedSaga.read(record.value) != nil { continue }
      let saga = try SagaRecord(decoding: record.value)
      var isValid = saga.id.name == row.key && saga.runs < 1 << 31
      if saga.isParked != (row.keyspace == .parkedSagas) { isValid = false }
      if saga.isParked, saga.wait?.timer != record.deadline.rawValue { isValid = false }
      if case .running(let running) = saga.state, running.attempt >= 1 << 31 { isValid = false }
      for (at, step) in saga.operations.enumerated() {
        if step.keyspace.isInternal { isValid = false }
        if case .add(let add) = step.mutation, add.delta == .min { isValid = false }
        if step.value?.sources.contains(where: { $0 >= at }) == true { isValid = false }
      }
      guard isValid else { throw .invalid("saga record") }
    }
    return records
  }

  package static func requiredVersion(of page: BackupPage) -> ClusterVersion {
    page.rows.lazy.map(\.requiredVersion).max() ?? .second
  }

  /// Returns the records of an ap page, which must match their keyspaces.
  package static func apRecords(in page: BackupPage, _ keyspaces: [KeyspaceDescriptor])
    throws(WireError) -> [KeyedRecord]
  {
    var records: [KeyedRecord] = []
    for row in page.rows {
      let record = try APRecord(decoding: row.value)
      guard let keyspace = keyspaces.first(where: { $0.id == row.keyspace }), keyspace.mode == .ap,
        keyspace.apSettings.conflict == record.policy, (1...Limits.keyBytes).contains(row.key.count)
      else { throw .invalid("ap row: it does not match its keyspace") }
      records.append(KeyedRecord(KeyName(row.keyspace, row.key), record))
    }
    return records
  }
}

extension BackupPage.Row {
  package init(_ keyspace: KeyspaceID, _ key: Bytes, _ record: Record) {
    var writer = ByteWriter(capacity: record.encodedSize)
    RecordFormat.appendHeader(of: record, to: &writer)
    writer.append(raw: record.value)
    self.init(keyspace: keyspace, key: key, value: writer.take())
  }

  var isSagaRow: Bool { keyspace == .sagas || keyspace == .sagaState }

  /// The keyspace with which the row is dropped. For an internal row other than a saga's,
  /// that is the user keyspace in its key.
  package var owner: KeyspaceID { deadlineRow?.queue.keyspace ?? KeyName(keyspace, key).owner }

  /// The version that a restore of the row needs, because an older build would misread it.
  package var requiredVersion: ClusterVersion {
    let record: Record? = try? RecordFormat.decode(value)
    if record?.deadline.isAbsolute == true || keyspace == .sagaQueues { return .sixth }
    if record?.head?.hasGroupFormat == true { return .fourth }
    if isSagaRow, let stored = record?.value {
      if keyspace == .sagas { return SagaRecord.requiredVersion(of: stored) }
      if key.count > 0, key[0] >= SagaRowName.Kind.queue.rawValue { return .sixth }
      let isStep = key.hasPrefix(Bytes([SagaRowName.Kind.step.rawValue]))
      if isStep { return SagaRow.requiredVersion(of: stored) }
    }
    return switch deadlineRow?.queue.kind ?? DeadlineRow.Kind(of: keyspace) {
    case .idempotencyKey, .historyLease, .redisRow: .third
    case .lease, .record: .second
    case .absoluteRecord, .sagaReceipt, .sagaTimer: .sixth
    }
  }

  /// Decodes the record of a cp row. Throws if the expiry rules could not process the row.
  func checkedRecord() throws(WireError) -> Record {
    let record = try RecordFormat.decode(value)
    guard !record.deadline.isAbsolute || !keyspace.isInternal else {
      throw .invalid("internal row: it cannot have an absolute deadline")
    }
    if keyspace == .leases {
      guard key.count == LeaseRow.keyBytes, !owner.isInternal, record.deadline != 0 else {
        throw .invalid("row of a lease")
      }
      _ = try GroupState.decode(record.value, LeaseRow.init(from:))
    } else if keyspace == .idempotencyKeys {
      let isCounter = key == owner.rowPrefix
      guard !owner.isInternal, record.lease == 0, isCounter == (record.deadline == 0),
        isCounter || IdempotencyRow.keyLengths.contains(key.count)
      else { throw .invalid("row of an idempotency key") }
      if isCounter {
        _ = try GroupState.decode(record.value, IdempotencyRow.count(from:))
      } else {
        _ = try GroupState.decode(record.value, IdempotencyRow.init(from:))
      }
    } else if keyspace == .sagaArchive {
      guard record.deadline != 0, record.lease == 0 else { throw .invalid("row of a receipt") }
      _ = try SagaReceipt(of: key, decoding: record.value)
    } else if keyspace == .parkedSagas {
      guard record.lease == 0 else { throw .invalid("row of a parked saga") }
    } else if keyspace == .history {
      _ = try HistoryRow.check(key, record)
    } else if keyspace == .redis {
      try checkRedisRow(record)
    } else if keyspace.isInternal {
      guard !record.canExpire else { throw .invalid("internal row: it cannot expire") }
      if keyspace == .deadlines { _ = try GroupState.decode(key, DeadlineRow.init(from:)) }
      if keyspace == .sagaQueues { _ = try GroupState.decode(key, QueuePlace.init(from:)) }
    }
    return record
  }

  /// The head of a history keyspace that this row is, if any.
  package func head(in record: Record) -> HistoryHead? {
    keyspace == .history && key.count == HistoryRow.prefixSize
      ? try? HistoryRow.check(key, record) : nil
  }

  package func anchor(ofLease record: Record) throws(WireError) -> Bytes {
    try GroupState.decode(record.value, LeaseRow.init(from:)).anchor
  }

  /// The row of the deadline index that this row is, if any.
  var deadlineRow: DeadlineRow? {
    keyspace == .deadlines ? try? GroupState.decode(key, DeadlineRow.init(from:)) : nil
  }
}

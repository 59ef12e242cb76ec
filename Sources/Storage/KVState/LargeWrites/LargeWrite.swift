internal import KVBase
internal import KVCommand

/// A group's unfinished large write: its staged parts, and the cursor of an entry that is applied
/// in steps. See Sources/Storage/KVState/LargeWrites/README.md.
///
/// Its rows are in the keyspace `staging`:
///
/// | key | value |
/// | --- | --- |
/// | u8 0 | u32 number of parts |
/// | u8 1 | u64 term of the entry, and its `EntryEffects.remainder` |
/// | u8 2, u32 part, u8 piece | up to `Limits.valueBytes` of the part's payload |
struct LargeWrite {
  private static let countRow = Bytes([0])
  private static let cursorRow = Bytes([1])

  private(set) var parts: UInt32 = 0
  /// Belongs to the entry after the applied index.
  private var cursor: (term: Term, remainder: Bytes)?
  private var changes = PendingChanges()

  /// Whether the store has only some effects of an entry, so that nothing may read the group.
  var isInSteps: Bool { cursor != nil }

  // MARK: Staged parts

  private static func row(_ part: UInt32, piece: Int) -> Bytes {
    var writer = ByteWriter(capacity: 6)
    writer.append(UInt8(2))
    writer.append(part)
    writer.append(UInt8(piece))
    return writer.take()
  }

  /// A part that does not continue the stored ones discards them.
  mutating func stage(_ part: StagedPart, in records: inout BatchRecords, of key: StateKey) {
    if part.number != parts { discardParts(in: &records, of: key) }
    guard part.number == parts, !part.payload.isEmpty else { return }
    for start in stride(from: 0, to: part.payload.count, by: Limits.valueBytes) {
      let piece = part.payload[start..<min(start + Limits.valueBytes, part.payload.count)]
      records.stage(piece, at: Self.row(parts, piece: start / Limits.valueBytes), of: key)
    }
    parts += 1
    records.stage(Self.encode(parts), at: Self.countRow, of: key)
  }

  mutating func discardParts(in records: inout BatchRecords, of key: StateKey) {
    guard parts > 0 else { return }
    for part in 0..<parts {
      for piece in 0..<StagedPart.rows {
        records.stage(nil, at: Self.row(part, piece: piece), of: key)
      }
    }
    records.stage(nil, at: Self.countRow, of: key)
    parts = 0
  }

  func hasParts(of entry: RedisEntry) -> Bool {
    parts == entry.stagedParts
  }

  /// Returns the effects in a staged part, and the remainder after them. The effects are `nil` if
  /// the rows are missing, which is normal if the replica was removed during the read.
  static func read<Store>(part: UInt32, from source: inout RecordSource<Store>)
    throws(Interruption) -> (effects: RedisEntry?, remainder: Bytes)
  {
    var payload = ByteWriter()
    for piece in 0..<StagedPart.rows where payload.count == piece * Limits.valueBytes {
      payload.append(raw: try source.record(.staging, row(part, piece: piece))?.value ?? Bytes())
    }
    let remainder = encode(part + 1)
    guard case .redis(let effects)? = try? Command(decoding: payload.take()).body else {
      return (nil, remainder)
    }
    return (effects, remainder)
  }

  private static func encode(_ number: UInt32) -> Bytes {
    var writer = ByteWriter(capacity: 4)
    writer.append(number)
    return writer.take()
  }

  // MARK: Steps

  /// Returns the work of the entry's next step, unless that is the command's `usual` work.
  func nextStep(
    of body: CommandBody, usual: EntryEvaluation.Work, at entry: LogEntry, _ state: GroupState
  )
    -> EntryEvaluation.Work?
  {
    guard case .redis(let commit) = body else {
      return cursor.map { .remainder($0.remainder, body, state.histories, firstStep: usual) }
    }
    guard commit.stagedParts > 0, hasParts(of: commit), entry.term == state.progress.term else {
      return nil
    }
    let next = cursor?.remainder.load(UInt32.self, at: 0) ?? 0
    return next < parts ? .stagedPart(next) : nil
  }

  /// Throws unless the cursor belongs to `entry`. A committed entry is never replaced.
  func checkResumption(by entry: LogEntry, in group: GroupID) throws(StorageError) {
    guard let term = cursor?.term, term != entry.term else { return }
    throw .damaged(
      "the state of \(group) has a part of entry \(entry.index) of term \(term), but that entry "
        + "has the term \(entry.term) in the log: \(DirectoryAdvice.mixed)")
  }

  /// Adds the cursor to the batch that has a step's effects, and holds back the step's changes.
  mutating func endStep(
    of entry: LogEntry, remainder: Bytes, in records: inout BatchRecords, of key: StateKey
  ) {
    cursor = (entry.term, remainder)
    changes.append(records.takeChanges())
    guard !LargeWriteFault.stepCursorLost.isPlanted else { return }
    var value = ByteWriter(capacity: 8 + remainder.count)
    value.append(entry.term.rawValue)
    value.append(raw: remainder)
    records.stage(value.take(), at: Self.cursorRow, of: key)
  }

  /// Deletes the cursor, and adds the earlier steps' changes to the result of the last one.
  mutating func finish(
    _ result: inout ApplyResult, in records: inout BatchRecords, of key: StateKey
  ) {
    cursor = nil
    records.stage(nil, at: Self.cursorRow, of: key)
    changes.release(into: &result)
  }
}

extension LargeWrite {
  init(_ key: StateKey, in view: some StateView) throws(StorageError) {
    func value(_ row: Bytes) throws(StorageError) -> Bytes? {
      let stored = try view.get(key.record(.staging, row))
      return try RecordFormat.record(ifStored: stored, of: key.group, row)?.value
    }
    let storedCount = try value(Self.countRow)
    let storedCursor = try value(Self.cursorRow)
    do throws(WireError) {
      if var reader = storedCount.map({ ByteReader($0) }) { parts = try reader.read() }
      if var reader = storedCursor.map({ ByteReader($0) }) {
        cursor = (Term(try reader.read(UInt64.self)), reader.readRest())
        changes.isIncomplete = true
      }
    } catch {
      throw .damaged("cannot decode the large write of \(key.group): \(error)")
    }
  }
}

extension BatchRecords {
  fileprivate mutating func stage(_ value: Bytes?, at row: Bytes, of key: StateKey) {
    store(value.map { Record(version: .zero, value: $0) }, .staging, row, of: key, isBlind: true)
  }
}

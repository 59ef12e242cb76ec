internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRESP
internal import KVState

/// Executes the calls of one `RedisJob`, and builds its entry.
///
/// A *unit* is a command, a script or a transaction. A unit that does not fit in the entry is
/// rolled back. It fails if the entry was empty, and otherwise waits for the next job.
///
/// It is the turn of the first call's user. The calls of other users share the job only while it
/// runs on the event loop, so that no reply waits for another user's slow command in the same job.
struct CallRunner {
  /// A job starts no further unit beyond this size of its entry, its replies or its work.
  private static var entryBytes: Int { 1 << 20 }
  private static var replyBytes: Int { 4 << 20 }
  private static var work: Int { 64 << 20 }
  /// A pipeline's call ends rather than put more bytes than this from its reads into the log.
  private static var loggedReadBytes: Int { 4096 }

  private enum Failure {
    case refused(CommandError)
    case tooLarge(CommandError)
    case diskFull
    indirect case locked(Footprint)
    case needsEmptyEntry
    case late
  }

  private let dataset: Dataset
  private let largeResults: Locked<LargeResults>
  private var recorded: [RedisEntry.Reply] = []
  private var recordedBytes = 0
  private var returnedBytes = 0
  /// The replies of the current call, and whether its result must be recorded.
  private var output = ByteWriter()
  private var isRecorded = false
  private var isTurnOfCaller = true
  private var admission: PopAdmission?
  private var hasPopped = false
  private var lockedKeys: [Footprint] = []

  init(_ dataset: Dataset, _ largeResults: Locked<LargeResults>) {
    self.dataset = dataset
    self.largeResults = largeResults
  }

  private var isEntryEmpty: Bool { dataset.effectBytes == 0 && recorded.isEmpty }

  /// An inline job stops at half its limit, because exceeding that reruns it in the background.
  private var workLimit: Int { dataset.context.isInline ? Dataset.inlineWork / 2 : Self.work }

  private var isFull: Bool {
    dataset.entry.flushes || dataset.effectBytes + recordedBytes >= Self.entryBytes
      || returnedBytes + output.count >= Self.replyBytes || dataset.work >= workLimit
  }

  /// `answers` has the result of each call that must not run.
  mutating func run(_ calls: [RedisCall], answers: [CommandResult?]) throws(ReadFailure)
    -> LeaderJob.Outcome
  {
    var outcome = LeaderJob.Outcome()
    if !dataset.context.isInline { try confirmLargeResults() }
    // A group that refuses all calls would also refuse the entry.
    if answers.contains(nil) { try UnconfirmedPops(dataset: dataset).returnOverdue() }
    for (call, answer) in zip(calls, answers) {
      isTurnOfCaller = call.rights?.user == calls[0].rights?.user
      guard outcome.results.isEmpty || !isFull, isTurnOfCaller || dataset.context.isInline else {
        break
      }
      if call.nextPart != nil, dataset.context.isInline {
        // An inline job may be repeated, but a result is dropped with its last part.
        guard isTurnOfCaller else { break }
        throw .wouldBlock
      }
      let part = nextPart(of: call)
      if let answer = answer ?? part {
        outcome.results.append(Self.describe(try restore(answer, of: call)))
        continue
      }
      guard let result = try run(call) else { break }
      outcome.results.append(result.map(Self.describe))
    }
    outcome.lockedKeys = lockedKeys
    outcome.nextMicroseconds = dataset.nextScriptMicroseconds
    guard !isEntryEmpty || dataset.entry.flushes || dataset.needsEntry else { return outcome }
    var entry = dataset.entry
    try PriorStates(dataset: dataset).add(to: &entry.writes)
    entry.replies = recorded
    var size = 128 + dataset.effectBytes + recordedBytes
    if let staged = StagedRedisEntry(entry, size: size, dataset.context.largeWrites) {
      outcome.parts = staged.parts
      entry = staged.commit
      size = 0
    }
    let command = CommandBody.redis(entry).encoded(capacity: size)
    entry.replies = []
    outcome.entry = (command, .redis(entry), isBarrier: entry.flushes)
    return outcome
  }

  /// A large recorded result is staged, so the next job starts after its commit or its abort.
  private func confirmLargeResults() throws(ReadFailure) {
    let keyspace = dataset.context.keyspace
    for row in largeResults.withLock({ $0.proposedRows(in: keyspace) }) {
      guard try dataset.reader.row(row) != nil else { continue }
      largeResults.withLock { $0.confirm(row, in: keyspace) }
    }
  }

  private static func describe(_ value: CommandResult) -> LeaderJob.Result {
    var result = LeaderJob.Result(value)
    guard case .redis(let own) = value else { return result }
    result.bytes = own.replies.count
    result.isRecorded = own.isRecorded
    return result
  }

  /// Fetches the result of an earlier attempt that was too large for the session.
  private mutating func restore(_ answer: CommandResult, of call: RedisCall) throws(ReadFailure)
    -> CommandResult
  {
    guard case .redis(let kept) = answer, kept.status == .stored else { return answer }
    let first = ResultPart.Position(digest: 0, number: 0)
    let position = call.nextPart.flatMap { $0.digest == 0 ? $0 : nil } ?? first
    var writer = ByteWriter()
    for number in position.offset / Limits.valueBytes...position.next.offset / Limits.valueBytes {
      let name = RedisRow.reply(to: call.stamp, part: UInt64(number))
      guard let row = try dataset.reader.row(name) else { break }
      writer.append(raw: row)
    }
    returnedBytes += writer.count
    let rest = writer.take()
    var reader = ByteReader(rest)
    if position == first, let whole = try? RedisResult(from: &reader),
      whole.replies.count <= RedisCallLimits.replyBytes
    {
      return .redis(whole)
    }
    guard call.allowsLarge, !rest.isEmpty else { return answer }
    return .redis(ResultPart(at: position, startOf: rest).result)
  }

  /// Returns the requested part of an unrecorded result, if this node still has it.
  private mutating func nextPart(of call: RedisCall) -> CommandResult? {
    // A retry that may write needs a recorded result.
    guard let position = call.nextPart,
      let part = largeResults.withLock({ $0.fetch(position, of: call) }),
      !call.isRetry || call.stamp.client == .none
    else { return nil }
    returnedBytes += part.bytes.count
    return .redis(part.result)
  }

  private func firstPart(of result: RedisResult, to call: RedisCall) -> RedisResult {
    var writer = ByteWriter(capacity: 32 + result.replies.count)
    result.encode(into: &writer)
    let encoded = writer.take()
    let digest = result.isRecorded ? 0 : XXH3.hash(encoded) | 1
    largeResults.withLock { $0.add(encoded, of: call, digest: digest) }
    return ResultPart(at: .init(digest: digest, number: 0), startOf: encoded).result
  }

  /// Returns `nil` if the call must wait for the next job, and `.some(nil)` if the disk is full.
  private mutating func run(_ call: RedisCall) throws(ReadFailure) -> CommandResult?? {
    dataset.isRESP3 = call.isRESP3
    dataset.rights = call.rights
    dataset.mayWrite = call.stamp.client != .none
    let isRetry = call.isRetry && dataset.mayWrite
    isRecorded = isRetry && !RedisFault.emptyRetryUnrecorded.isPlanted
    dataset.isBlocked = call.isBlocked
    dataset.limits = call.allowsLarge ? .large : .small
    admission = PopAdmission(call, dataset.context)
    hasPopped = false
    if admission?.space.needsEntry == true { isRecorded = true }
    var result = RedisResult(.done)
    switch try call.kind == .pipeline ? runPipeline(call) : runUnit(call, into: &result) {
    case nil: break
    case .needsEmptyEntry?: return nil
    case .diskFull?: return .some(nil)
    case .locked(let keys)?:
      lockedKeys.append(keys)
      return .busy
    case .refused(let error)?: result = fail(.refused, error)
    case .tooLarge(let error)?: result = fail(.tooLarge, error)
    case .late?:
      result = RedisResult(.late)
      output.append(UInt32(8))
      output.append(call.arrivalMilliseconds)
    }
    if hasPopped, result.status == .done { result.keptSince = dataset.context.elapsedMilliseconds }
    result.replies = output.take()
    result.isRecorded = isRecorded || isRetry
    returnedBytes += result.replies.count
    if isRecorded {
      recorded.append(.init(stamp: call.stamp, fingerprint: call.fingerprint, result: result))
      recordedBytes += RedisEntry.Reply.overhead + result.replies.count
    }
    let isLarge = result.replies.count > RedisCallLimits.replyBytes
    return .redis(isLarge ? firstPart(of: result, to: call) : result)
  }

  private mutating func fail(_ status: RedisResult.Status, _ error: CommandError) -> RedisResult {
    append(error.reply)
    return RedisResult(status)
  }

  /// Returns a failure only if no command has run.
  private mutating func runPipeline(_ call: RedisCall) throws(ReadFailure) -> Failure? {
    var commands = ByteReader(call.commands)
    var allowed = call.rights?.commandLimit ?? .max
    repeat {
      allowed -= 1
      let start = output.count
      dataset.beginUnit()
      append(
        runNext(&commands, flush: call.isWatchedNatively ? .byKeys : .byRange),
        mayBeLarge: start == 0)
      let isChanged = dataset.hasUnitChanged
      let logged = isRecorded ? (isChanged ? 0 : output.count - start) : (isChanged ? start : 0)
      let endsCall = start > 0 && logged > Self.loggedReadBytes
      let failure = endsCall ? .needsEmptyEntry : try check() ?? admitPop(repliesFrom: start)
      guard let failure else {
        isRecorded = isRecorded || isChanged
        continue
      }
      dataset.rollBackUnit()
      output.truncate(to: start)
      guard case .refused(let error) = failure else { return start > 0 ? nil : failure }
      append(error.reply, mayBeLarge: false)
    } while !commands.isAtEnd && !isFull && allowed > 0
    return nil
  }

  /// Runs a call that is a single unit.
  private mutating func runUnit(_ call: RedisCall, into result: inout RedisResult)
    throws(ReadFailure) -> Failure?
  {
    var commands = ByteReader(call.commands)
    var problem: CommandError?
    dataset.beginUnit()
    do throws(CommandError) {
      switch call.kind {
      case .pipeline, .transaction:
        if try hasChanged(call.watched) { result.status = .aborted }
        while result.status == .done, !commands.isAtEnd, dataset.interruption == nil {
          append(runNext(&commands, flush: nil))
        }
      case .trackedPop:
        append(runNext(&commands, flush: nil))
        result.delivery = try UnconfirmedPops(dataset: dataset).track(dataset.undo)
      case .confirmation:
        let numbers = (try? RedisCall.arguments(from: &commands)) ?? []
        try UnconfirmedPops(dataset: dataset).confirm(numbers)
      case .summary:
        output.append(sized: try WholeDatabase(dataset: dataset).storedSummary().encoded)
        output.append(UInt32(8))
        output.append(dataset.context.elapsedMilliseconds)
      }
    } catch {
      problem = error
    }
    guard let failure = try check() ?? problem.map(Failure.refused) ?? admitPop(repliesFrom: 0)
    else {
      isRecorded = isRecorded || dataset.hasUnitChanged
      return nil
    }
    dataset.rollBackUnit()
    output.removeAll()
    return failure
  }

  /// An unapplied write counts as a change, because `WATCH` reads applied versions.
  private func hasChanged(_ watched: [RedisCall.Watch]) throws(CommandError) -> Bool {
    for watch in watched {
      try dataset.require(.read, watch.key)
      if dataset.unapplied(watch.key, isRow: false) != nil {
        if !RedisFault.watchMissesUnapplied.isPlanted { return true }
      } else if try !Condition.ifVersion(watch.version).holds(for: dataset.current(watch.key)) {
        return true
      }
    }
    return false
  }

  /// `flush` is `nil` unless the command is a unit of its own.
  private func runNext(_ commands: inout ByteReader, flush: WholeDatabase.Flush?)
    -> RESPValue
  {
    guard let arguments = try? RedisCall.arguments(from: &commands) else {
      _ = commands.readRest()
      return dataset.interrupt(.refused(.syntax)).reply
    }
    do throws(CommandError) {
      let spec = try CommandTable.resolve(arguments)
      guard let flush, spec.kind == .database, spec.name == "flushdb" else {
        return dataset.run(spec, arguments)
      }
      try WholeDatabase(dataset: dataset).flush(flush, within: .small)
      return .ok
    } catch {
      return error.reply
    }
  }

  private mutating func append(_ reply: RESPValue, mayBeLarge: Bool = true) {
    let size = output.count + 4 + reply.encodedSize
    if size > RedisCallLimits.replyBytes {
      if let reason = obstacle(toReplies: size, within: mayBeLarge ? dataset.limits : .small) {
        _ = dataset.interrupt(reason)
        return
      }
      if output.count == 0 { output.bytes.reserveCapacity(size) }
    }
    let start = output.count
    output.append(UInt32(0))
    reply.encode(into: &output.bytes, isRESP3: dataset.isRESP3)
    output.overwrite(UInt32(output.count - start - 4), at: start)
  }

  /// Returns the reason why replies of this size cannot be sent in parts, if there is one.
  private func obstacle(toReplies size: Int, within limits: UnitLimits) -> Dataset.Interruption? {
    guard size <= limits.replyBytes else { return .tooLarge(limits.replyTooLarge) }
    guard !dataset.context.isInline else { return .read(.wouldBlock) }
    let hasRoom = largeResults.withLock { $0.hasRoom(for: dataset.rights?.user) }
    return hasRoom ? nil : .refused(LargeResults.refusal)
  }

  /// Returns the reason why the current unit must be rolled back, if there is one.
  private func check() throws(ReadFailure) -> Failure? {
    switch dataset.interruption {
    case .read(.wouldBlock)? where !isTurnOfCaller: return .needsEmptyEntry
    case .read(.locked(let keys))?: return .locked(keys)
    case .read(let failure)?: throw failure
    case .refused(let error)?: return .refused(error)
    case .diskFull?: return .diskFull
    case .tooLarge(let error)?: return tooLarge(error)
    case nil: break
    }
    let replies = isRecorded || dataset.hasUnitChanged ? output.count : 0
    // The margin is for the entry's header, and for the error that a later call may record.
    let fits =
      dataset.entry.writes.keyCount <= dataset.limits.writtenKeys
      && dataset.effectBytes <= dataset.limits.writtenBytes
      && dataset.effectBytes + recordedBytes + replies + 4096 <= dataset.limits.entryBytes
    return fits ? nil : tooLarge(dataset.limits.writesTooLarge)
  }

  /// Returns a failure if the current unit has popped although it must not.
  private mutating func admitPop(repliesFrom start: Int) -> Failure? {
    guard let admission, PopAdmission.isPop(dataset.removal, replies: output.bytes[start...]) else {
      return nil
    }
    if admission.isLate { return .late }
    if admission.space.isFull { return .refused(PopAdmission.refusal) }
    hasPopped = true
    return nil
  }

  private func tooLarge(_ error: CommandError) -> Failure {
    dataset.bytesBeforeUnit == 0 && recorded.isEmpty ? .tooLarge(error) : .needsEmptyEntry
  }
}

internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVImport
internal import KVLeaderless
internal import KVLoop
internal import KVWire

/// Turns the records of an import into requests, and their outcomes into results.
struct PutSender: Sendable {
  let client: Client
  let options: CallOptions
  var condition: KVCommand.Condition = .always
  var pages: WritePages?
  var conflict: KVBase.ConflictPolicy = .lastWriteWins

  /// Returns the partition whose pages can take the record, or `nil` if it needs its own request.
  func lane(of record: ImportLine) -> PartitionID? {
    guard condition == .always, record.expiryMilliseconds == nil,
      record.value.count < WritePages.bytes
    else {
      return nil
    }
    return pages?.partition(of: record.key)
  }

  /// Sends one record, or several of one lane.
  func put(_ records: [ImportLine]) async -> [Importer.PutResult] {
    let deadline: Instant = SystemClock.instant() + options.timeout
    guard let pages, records.count > 1 else { return [await put(records[0], until: deadline)] }
    let outcomes: [Outcome] = await pages.write(
      records.map { ($0.key, .put(value: $0.value, condition: .always)) })
    let hasUsedTimeout: Bool = SystemClock.instant() >= deadline
    return outcomes.map { Self.result(of: $0, hasUsedTimeout: hasUsedTimeout) }
  }

  private func put(_ record: ImportLine, until deadline: Instant) async -> Importer.PutResult {
    var options = options
    if let expiry = record.expiryMilliseconds.map(Expiry.init(milliseconds:)) {
      let now = SystemClock.wallMilliseconds()
      guard !expiry.hasPassed(at: now) else { return .expired }
      guard !expiry.isOutOfReach(at: now) else {
        let message = "expires_at_ms is more than 584 years ahead; omit it for a permanent record"
        return .failed(message, isPermanent: true, isOutage: false)
      }
      options.timeToLive = expiry.timeToLive(at: now)
      options.expiryMilliseconds = expiry.milliseconds
    }
    let operation: ClientOperation
    switch conflict {
    case .lastWriteWins, .siblings:
      operation = .mutate(key: record.key, .put(value: record.value, condition: condition))
    case .set:
      options.set = record.key
      operation = .mutate(key: SetRow.key(of: record.value, in: record.key), .put(value: Bytes()))
    case .counter:
      guard let amount: Int64 = DecimalText.parse(record.value) else {
        let range: String = "an integer from \(Int64.min) to \(Int64.max)"
        return .failed("invalid value for a counter: expected \(range)", isPermanent: true)
      }
      operation = .mutate(key: record.key, .add(delta: amount, minimum: .min, maximum: .max))
    }
    let outcome: Outcome = await client.perform(operation, options)
    return Self.result(of: outcome, hasUsedTimeout: SystemClock.instant() >= deadline)
  }

  static func result(of outcome: Outcome, hasUsedTimeout: Bool) -> Importer.PutResult {
    switch outcome {
    case .applied(.written, _), .stored: return outcome.isHeld ? .held : .imported
    case .applied(.conditionFailed, _): return .existing
    default: break
    }
    if let denial = outcome.denial {
      return .denied(denial.message, affectsAll: denial.code == .unauthenticated)
    }
    let error = KVError(outcome)
    if case .rejected(let failure) = outcome, failure.reason == .rateLimited {
      return .refused(error.message, isOutage: false)
    }
    // A lock or a full disk can last, and the repeated puts would take the places of all others.
    if case .rejected(let failure) = outcome, failure.reason == .overloaded,
      failure.cause == .requestQueue || failure.cause == nil && !hasUsedTimeout
    {
      return .refused(error.message)
    }
    let isOutage = error.kind == .unavailable || error.kind == .deadlineExceeded
    if error.outcome == .unknown { return .unknown(error.message, isOutage: isOutage) }
    return .failed(error.message, isPermanent: error.kind == .invalidArgument, isOutage: isOutage)
  }
}

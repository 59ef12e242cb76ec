internal import KVBase
internal import KVClientCore
package import KVCommand
internal import KVLoop
package import KVSaga
internal import KVWire

/// Sagas: workflows that change several records.
extension Client {
  /// Maximum number of timestamps with which the client tries to start a saga. The start request
  /// carries a timestamp. If this machine's clock differs from the nodes' clocks, the request may
  /// be refused and is then resent with a corrected timestamp.
  private static let maximumStartAttempts = 8
  private static let mapRefetchPause = Duration.milliseconds(20)

  /// Starts a saga from a JSON definition. Once this method returns, the cluster keeps running the
  /// saga even if the client or a node fails.
  ///
  /// - Parameters:
  ///   - definition: The saga definition in JSON; see docs/reference/sagas.md.
  ///   - inputs: The values of the definition's `${name}` references.
  ///   - id: The saga ID, at most 128 bytes, or `nil` to generate one. Starting the same saga twice
  ///     with one ID runs it once. For a generated ID this holds forever. For an ID that you chose,
  ///     it holds until 7 days after the saga has ended.
  ///   - options: Options for the call. The keyspace is ignored, because each step names its own.
  /// - Returns: The saga ID.
  /// - Throws: `KVError`: `invalidArgument` if the definition or the inputs are invalid (the
  ///   message gives the location); `aborted` if a different saga has the ID, a generated ID's
  ///   timestamp is too old, or too many sagas are unfinished; or a common error
  ///   (see `Client`). If the outcome is `unknown`, the saga may have started, and the message
  ///   has its ID. Repeating the call is then safe only with that `id`.
  @discardableResult
  public func startSaga(
    _ definition: String, inputs: [String: String] = [:], id: String? = nil,
    options: Options = Options()
  ) async throws(KVError) -> String {
    try await start(Self.parse(definition), inputs: inputs, id, CallDeadline(options))
  }

  /// Like the public method. Calls `observer` before each request is sent, and when a response
  /// shows whether the saga existed. A generated ID changes if the cluster refuses its timestamp.
  package func startSaga(
    _ definition: String, inputs: [String: String], id: String?, options: Options,
    observer: (SagaSubmission) -> Void
  ) async throws(KVError) -> String {
    let definition = try Self.parse(definition)
    let call = CallDeadline(options)
    // The response to a start reveals an earlier one only while versions are log indexes, which
    // ends with a restore. The lookup leaves most of the time to the start.
    var lookup = options
    var isKnown = false
    lookup.timeout /= 4
    if let id, case .record(_?, _) = await perform(.get(key: Bytes(id)), Self.core(lookup)) {
      isKnown = true
    }
    return try await start(definition, inputs: inputs, id, call) {
      observer(SagaSubmission(id: $0.id, existed: $0.existed.map { $0 || isKnown }))
    }
  }

  /// Starts a saga that was built with `SagaBuilder`. Once this method returns, the cluster keeps
  /// running the saga even if the client or a node fails.
  ///
  /// - Parameters:
  ///   - saga: The steps of the saga.
  ///   - id: The saga ID, or `nil` to generate one. See `startSaga(_:inputs:id:options:)`.
  ///   - options: Options for the call. The keyspace applies to the steps that name none.
  /// - Returns: The saga ID.
  /// - Throws: `KVError`: `invalidArgument` if a step is invalid; `aborted` if a different saga has
  ///   the ID, a generated ID's timestamp is too old, or too many sagas are
  ///   unfinished; or a common error (see `Client`). If the outcome is `unknown`, the saga may have
  ///   started. Repeating the call is then safe only if you passed an `id`.
  @discardableResult
  public func startSaga(
    _ saga: SagaBuilder, id: String? = nil, options: Options = Options()
  ) async throws(KVError) -> String {
    try await start(saga.definition(in: options.keyspace), inputs: [:], id, CallDeadline(options))
  }

  /// Starts a saga that was built with `SagaBuilder`, and waits until it ends or is stuck.
  ///
  /// - Parameters:
  ///   - saga: The steps of the saga.
  ///   - id: The saga ID, or `nil` to generate one. See `startSaga(_:inputs:id:options:)`.
  ///   - options: Options for the call. The timeout covers the start and the wait. The keyspace
  ///     applies to the steps that name none.
  /// - Returns: The saga in state `completed`, `compensated`, `resolved` or `stuck`. Check the
  ///   state, because none of them causes an error.
  /// - Throws: `KVError`: any error of `startSaga(_:id:options:)`, or `deadlineExceeded` if the
  ///   saga does not end within the timeout. An error after the saga has started always has the
  ///   outcome `unknown`, and the saga may still be running. To be able to look the saga up in that
  ///   case, pass an `id` or use `startSaga`, which returns the ID.
  public func runSaga(
    _ saga: SagaBuilder, id: String? = nil, options: Options = Options()
  ) async throws(KVError) -> Saga {
    try await run(saga.definition(in: options.keyspace), inputs: [:], id, CallDeadline(options))
  }

  /// Starts a saga from a JSON definition, and waits until it ends or is stuck.
  ///
  /// - Parameters:
  ///   - definition: The saga definition in JSON; see docs/reference/sagas.md.
  ///   - inputs: The values of the definition's `${name}` references.
  ///   - id: The saga ID, or `nil` to generate one. See `startSaga(_:inputs:id:options:)`.
  ///   - options: Options for the call. The timeout covers the start and the wait. The keyspace is
  ///     ignored, because each step names its own.
  /// - Returns: The saga in state `completed`, `compensated`, `resolved` or `stuck`. Check the
  ///   state, because none of them causes an error.
  /// - Throws: `KVError`: any error of `startSaga(_:inputs:id:options:)`, or `deadlineExceeded` if
  ///   the saga does not end within the timeout. An error after the saga has started always has the
  ///   outcome `unknown`, and the saga may still be running.
  public func runSaga(
    _ definition: String, inputs: [String: String] = [:], id: String? = nil,
    options: Options = Options()
  ) async throws(KVError) -> Saga {
    try await run(Self.parse(definition), inputs: inputs, id, CallDeadline(options))
  }

  private func run(
    _ definition: SagaDefinition, inputs: [String: String], _ id: String?, _ call: CallDeadline
  ) async throws(KVError) -> Saga {
    let id = try await start(definition, inputs: inputs, id, isPlaced: true, call)
    let states = SagaProgress(
      client: self, id: id, options: call.options, deadline: call, waitsForEnd: true)
    awaitedSagas.withLock { $0 += 1 }
    defer { awaitedSagas.withLock { $0 -= 1 } }
    var last: Saga?
    do throws(KVError) {
      for try await saga in states { last = saga }
    } catch {
      throw KVError(
        .unknown, error.kind,
        "saga '\(id)' started, but waiting for it failed: " + error.message(forLevels: []))
    }
    guard let last else {
      throw KVError(
        .unknown, .internal, "saga '\(id)' started, but waiting for it returned no state")
    }
    return last
  }

  /// Starts a saga without fetching the cluster map, if the client already knows its keyspaces.
  ///
  /// - Parameter isPlaced: Whether a generated ID should belong to the first step's partition. That
  ///   partition then coordinates the saga, which saves log entries.
  private func start(
    _ definition: SagaDefinition, inputs: [String: String], _ id: String?, isPlaced: Bool = false,
    _ call: CallDeadline, observer: (SagaSubmission) -> Void = { _ in }
  ) async throws(KVError) -> String {
    let names = definition.steps.map(\.mutation.keyspace)
    let cached: SagaKeyspaces? = await withCheckedContinuation { [front] continuation in
      if !loop.post({ continuation.resume(returning: front.known(names)) }) {
        continuation.resume(returning: nil)
      }
    }
    if let cached {
      do throws(KVError) {
        let plan = try cached.plan(definition, inputs: inputs)
        return try await start(plan, cached, id, isPlaced: isPlaced, call, observer: observer)
      } catch {
        // These errors may be due to a keyspace that was dropped and created again.
        guard error.outcome == .rejected,
          [.notFound, .invalidArgument, .permissionDenied].contains(error.kind)
        else { throw error }
      }
    }
    let fetched = try await keyspaces(of: definition, call)
    let plan = try fetched.plan(definition, inputs: inputs)
    return try await start(plan, fetched, id, isPlaced: isPlaced, call, observer: observer)
  }

  private func start(
    _ plan: SagaPlan, _ keyspaces: SagaKeyspaces, _ id: String?, isPlaced: Bool,
    _ call: CallDeadline, observer: (SagaSubmission) -> Void
  ) async throws(KVError) -> String {
    var plan = plan
    let size = SagaRequest.start(plan).encoded.count
    guard size <= Limits.sagaPlanBytes else {
      throw KVError(
        .rejected, .invalidArgument,
        "saga too large: \(size) bytes with its inputs filled in (limit \(Limits.sagaPlanBytes))")
    }
    if let id, let created = GeneratedSagaID.createdMilliseconds(of: id, title: plan.title) {
      var repeated = plan
      repeated.createdMilliseconds = created
      switch try await submit(repeated, as: id, isChosen: true, call, observer) {
      case .applied(.written, _): return id
      // The partition never accepted a generated ID with this time, so the caller chose the ID.
      case .applied(.sagaAhead, _): break
      case let outcome: throw KVError(outcome)
      }
    }
    var outcome = Outcome.sessionsEnded
    let partitions = keyspaces.partitions
    var partition = isPlaced && id == nil ? keyspaces.partition(of: plan.steps[0]) : nil
    if let first = partition, !sagaPlacement.withLock({ $0.admits(first, of: partitions) }) {
      partition = nil
    }
    func generate() -> String {
      let name = GeneratedSagaID.make(plan.title, createdMilliseconds: plan.createdMilliseconds)
      return partition.map { GeneratedSagaID.place(name, in: $0, of: partitions) } ?? name
    }
    var name = id ?? generate()
    for _ in 0..<Self.maximumStartAttempts {
      outcome = try await submit(plan, as: name, isChosen: id != nil, call, observer)
      switch outcome {
      case .applied(.written, _): return name
      // The timestamp is ahead of the cluster's time. Retry with the cluster's time.
      case .applied(.sagaAhead(let milliseconds), _): plan.createdMilliseconds = milliseconds
      // The cluster takes the new saga for an expired one, usually because this machine's clock is
      // behind. To learn the cluster's time, retry with a timestamp far in the future. The cluster
      // rejects that with `sagaAhead`, which carries its current time.
      case .applied(.sagaRefused(.expired), _): plan.createdMilliseconds = .max
      // Another partition may have room for the saga.
      case .applied(.sagaRefused(.tooMany), _) where partition != nil:
        partition = nil
        name = generate()
        continue
      default: throw KVError(outcome)
      }
      guard id == nil else { continue }
      name = GeneratedSagaID.make(
        plan.title, createdMilliseconds: plan.createdMilliseconds, replacing: name,
        partitions: partitions)
    }
    throw KVError(outcome)
  }

  /// Sends one start request. Throws if its outcome is unknown, with the ID in the message.
  private func submit(
    _ plan: SagaPlan, as id: String, isChosen: Bool, _ call: CallDeadline,
    _ observer: (SagaSubmission) -> Void
  ) async throws(KVError) -> Outcome {
    observer(SagaSubmission(id: id))
    let outcome = await submit(.start(plan), of: Bytes(id), call.options)
    switch outcome {
    // The version is the index of the log entry that started the saga.
    case .applied(.written(let first), let receipt):
      observer(SagaSubmission(id: id, existed: isChosen && first < receipt.index))
    case .applied(.sagaRefused(.otherBody), _): observer(SagaSubmission(id: id, existed: true))
    default:
      var error = KVError(outcome)
      if error.message.hasPrefix("cannot decode"), SagaRequest.start(plan).needsStages {
        error.message += "; this saga needs cluster version 6, so finish the upgrade first"
        throw error
      }
      guard error.outcome == .unknown else { break }
      error.message = "saga '\(id)' may have started: \(error.message)"
      throw error
    }
    return outcome
  }

  /// Parses a JSON definition and turns it into a plan by substituting `inputs` and resolving the
  /// keyspace names.
  package func sagaPlan(
    _ definition: String, inputs: [String: String], options: Options
  ) async throws(KVError) -> SagaPlan {
    let definition = try Self.parse(definition)
    let known = try await keyspaces(of: definition, CallDeadline(options))
    return try known.plan(definition, inputs: inputs)
  }

  private static func parse(_ definition: String) throws(KVError) -> SagaDefinition {
    do throws(SagaProblem) {
      return try SagaDefinition(parsing: Array(definition.utf8))
    } catch {
      throw KVError(.rejected, .invalidArgument, "\(error)")
    }
  }

  private func keyspaces(
    of definition: SagaDefinition, _ call: CallDeadline
  ) async throws(KVError) -> SagaKeyspaces {
    let names = Set(definition.steps.map(\.mutation.keyspace))
    let known: ClusterMap = try await map(expecting: names, call.options)
    return SagaKeyspaces(known.keyspaces, partitions: known.partitions)
  }

  /// Fetches the cluster map, and again a few times while it lacks one of the keyspaces.
  func map(expecting names: Set<String>, _ options: Options) async throws(KVError) -> ClusterMap {
    var known = try await map(options.core()).map
    // The first map may come from a node that lags. Refetches prefer the meta group's leader.
    for _ in 0..<ClientSettings.mapRefetches where !names.isSubset(of: known.keyspaces.map(\.name))
    {
      // If the task is cancelled during the pause, the fetch reports it.
      try? await Task.sleep(for: Self.mapRefetchPause)
      known = try await map(options.core()).map
    }
    return known
  }

  /// Reads the current state of a saga.
  ///
  /// - Parameters:
  ///   - id: The saga ID.
  ///   - options: Options for the call. The keyspace is ignored.
  /// - Returns: The saga, or `nil` if no saga has this ID or the cluster no longer retains it.
  ///   A saga with an ID that you chose is retained for 7 days, but may lose its details earlier
  ///   (`Saga.isPurged`).
  /// - Throws: `KVError`: `internal` if the saga's record cannot be decoded, or a common error (see
  ///   `Client`). The call changes nothing and is safe to repeat.
  public func saga(_ id: String, options: Options = Options()) async throws(KVError) -> Saga? {
    try await saga(id, waitsForEnd: false, options)
  }

  /// With `waitsForEnd`, the node may delay its response briefly until the saga ends or is stuck.
  func saga(_ id: String, waitsForEnd: Bool, _ options: Options) async throws(KVError) -> Saga? {
    var core = Self.core(options)
    core.includesPending = waitsForEnd
    let outcome = await perform(.get(key: Bytes(id)), core)
    guard case .record(let record, _) = outcome else { throw KVError(outcome) }
    return try record.map { (record) throws(KVError) in try Self.saga(record) }
  }

  /// Returns the keyspace of a saga's signal, or `nil` if it does not exist or cannot be read.
  package func keyspace(ofSignal step: String, in id: String, _ options: Options) async -> String? {
    guard case .record(let stored?, _) = await perform(.get(key: Bytes(id)), Self.core(options)),
      let steps: [SagaOperation] = try? SagaRecord(decoding: stored.value).operations,
      let signal: SagaOperation = steps.first(where: { $0.isSignal && $0.name == step })
    else { return nil }
    return try? await map(options.core()).map.keyspace(signal.keyspace)?.name
  }

  package static func saga(_ record: Record) throws(KVError) -> Saga {
    do throws(WireError) {
      return Saga(try SagaRecord(decoding: record.value))
    } catch {
      throw KVError(.unknown, .internal, "cannot decode the saga record: \(error)")
    }
  }

  /// Lists the sagas that the cluster retains. A saga may be purged 7 days after it ends. If a
  /// partition has more than 10,000 ended sagas, it purges the oldest earlier. The list omits them.
  ///
  /// - Parameters:
  ///   - limit: The maximum number of sagas to return.
  ///   - options: Options for the call. The timeout applies to each page; the keyspace is ignored.
  ///   - isIncluded: A filter that runs on the client. Only matching sagas count towards `limit`.
  /// - Returns: The matching sagas, ordered by ID.
  /// - Throws: `KVError`: `internal` if a saga's record cannot be decoded, or a common error (see
  ///   `Client`). The call changes nothing and is safe to repeat.
  public func sagas(
    limit: Int = 1000, options: Options = Options(),
    where isIncluded: (Saga) -> Bool = { _ in true }
  ) async throws(KVError) -> [Saga] {
    let core = Self.core(options)
    var query = ScanQuery()
    var sagas: [Saga] = []
    while true {
      let outcome = await perform(.scan(query), core)
      guard case .page(let page) = outcome else { throw KVError(outcome) }
      for scanned in page.records where sagas.count < limit {
        let saga = try Self.saga(scanned.record)
        if isIncluded(saga) { sagas.append(saga) }
      }
      guard page.next != nil, sagas.count < limit else { return sagas }
      query.advance(past: outcome)
    }
  }

  /// Retries the step or compensation at which a saga is stuck. Call this method after fixing the
  /// cause of the failure.
  ///
  /// - Parameters:
  ///   - id: The ID of the stuck saga.
  ///   - options: Options for the call. The keyspace is ignored.
  /// - Throws: `KVError`: `aborted` if the saga does not exist, has ended or is not stuck, or a
  ///   common error (see `Client`). If the outcome is `unknown`, the request may have taken effect;
  ///   check with `saga(_:options:)`.
  public func retrySaga(_ id: String, options: Options = Options()) async throws(KVError) {
    try await request(.command(.retry), of: id, options)
  }

  /// Skips the step or compensation at which a saga is stuck, so that the saga can continue. When
  /// the saga later ends, its state is `resolved`.
  ///
  /// - Parameters:
  ///   - id: The ID of the stuck saga.
  ///   - options: Options for the call. The keyspace is ignored.
  /// - Throws: `KVError`: `aborted` if the saga does not exist, has ended or is not stuck, or a
  ///   common error (see `Client`). If the outcome is `unknown`, the request may have taken effect;
  ///   check with `saga(_:options:)` before you repeat it.
  public func skipSagaStep(_ id: String, options: Options = Options()) async throws(KVError) {
    try await request(.command(.skip), of: id, options)
  }

  /// Ends a stuck saga without running or compensating any more steps. The saga's effects so far
  /// remain in place.
  ///
  /// - Parameters:
  ///   - id: The ID of the stuck saga.
  ///   - options: Options for the call. The keyspace is ignored.
  /// - Throws: `KVError`: `aborted` if the saga does not exist, has ended or is not stuck, or a
  ///   common error (see `Client`). If the outcome is `unknown`, the request may have taken effect;
  ///   check with `saga(_:options:)`.
  public func resolveSaga(_ id: String, options: Options = Options()) async throws(KVError) {
    try await request(.command(.resolve), of: id, options)
  }

  /// Aborts a saga, so that its completed steps are compensated. If the pivot step is already in
  /// flight and succeeds, the saga is not compensated and continues instead.
  ///
  /// A saga cannot be aborted once its result is decided. That is the case if the saga is past its
  /// pivot, or is being compensated and will not restart. Only an administrator and the user who
  /// started the saga may abort it.
  ///
  /// - Parameters:
  ///   - id: The saga ID.
  ///   - options: Options for the call. The keyspace is ignored.
  /// - Throws: `KVError`: `aborted` if the saga does not exist, has ended, is stuck, was already
  ///   aborted or has a decided result, or a common error (see `Client`). If the outcome is
  ///   `unknown`, the request may have taken effect; check with `saga(_:options:)`.
  public func abortSaga(_ id: String, options: Options = Options()) async throws(KVError) {
    try await request(.command(.abort), of: id, options)
  }

  private func request(
    _ request: SagaRequest, of id: String, _ options: Options
  ) async throws(KVError) {
    try Self.check(await submit(request, of: Bytes(id), options))
  }

  func submit(
    _ request: SagaRequest, of id: Bytes, _ options: Options
  ) async -> Outcome {
    await perform(.mutate(key: id, .put(value: request.encoded)), Self.core(options))
  }

  private static func check(_ outcome: Outcome) throws(KVError) {
    guard case .applied(.written, _) = outcome else { throw KVError(outcome) }
  }

  /// Converts `options` and replaces the keyspace with the system keyspace that stores sagas.
  private static func core(_ options: Options) -> CallOptions {
    var core = options.core()
    core.keyspace = KeyspaceDescriptor.sagas.name
    return core
  }
}

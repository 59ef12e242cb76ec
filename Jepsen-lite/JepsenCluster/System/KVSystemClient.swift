internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVWire

/// A client for a cp keyspace of `kvnode`, built on the project's client library. It accepts
/// concurrent calls.
final class KVSystemClient: SystemClient {
  /// State for session consistency: each key's group, and the highest log index seen in each group.
  private struct Session: Sendable {
    var groups: [String: GroupID] = [:]
    var seen: [GroupID: LogIndex] = [:]
  }

  private static let pageRecords = 256
  /// Polling interval for a workflow's state.
  private static let workflowPause = Duration.milliseconds(10)

  let library: LibraryClient?
  private let client: Client
  private let session = Locked(Session())

  private let keyspace: String

  init(_ library: LibraryClient) {
    self.library = library
    client = library.client
    keyspace = library.keyspace
  }

  func close() async { await client.close() }

  func perform(_ call: Call, timeout: Duration) async -> CallResult {
    switch call {
    case .read(let key, let level): await read(key, level, timeout)
    case .write(let key, let value): await put(key, value, .always, timeout)
    case .compareAndSet(let key, let expected, let new):
      await put(key, new, expected.map { .ifValue(Bytes($0)) } ?? .ifAbsent, timeout)
    case .replace(let key, let seen, let new):
      await put(
        key, new, seen.version == 0 ? .ifAbsent : .ifVersion(LogIndex(seen.version)), timeout)
    case .delete(let key):
      await mutate(key, .mutate(key: Bytes(key), .delete()), timeout)
    case .deleteVersion(let key, let version):
      await mutate(
        key, .mutate(key: Bytes(key), .delete(condition: .ifVersion(LogIndex(version)))), timeout)
    case .add(let key, let delta):
      await mutate(
        key, .mutate(key: Bytes(key), .add(delta: delta, minimum: Int64.min, maximum: Int64.max)),
        timeout)
    case .scan(let prefix): await scan(prefix, timeout)
    case .run(let workflow): await run(workflow, timeout)
    case .push, .pop, .insert, .remove: CallResult(.unsupported)
    }
  }

  // MARK: Calls

  private func put(
    _ key: String, _ value: String, _ condition: KVCommand.Condition, _ timeout: Duration
  ) async -> CallResult {
    await mutate(
      key, .mutate(key: Bytes(key), .put(value: Bytes(value), condition: condition)), timeout)
  }

  private func mutate(
    _ key: String, _ operation: ClientOperation, _ timeout: Duration
  ) async -> CallResult {
    let outcome = await client.perform(
      operation, CallOptions(keyspace: keyspace, timeout: TimeAmount(timeout)))
    guard case .applied(let result, let receipt) = outcome else { return failure(outcome) }
    var answer: CallResult
    switch result.conclusion {
    case .effective(let version):
      answer = CallResult(.done)
      if case .added(let sum, _) = result { answer.sum = sum }
      if case .deleted(let existed, _) = result { answer.existed = existed }
      answer.version = version.rawValue
    case .conditionFailed(let current):
      answer = CallResult(.mismatch)
      answer.version = current.rawValue
    case .outOfRange, .keyspaceDropped, .refused, .misuse:
      answer = CallResult(.refused("\(result)"))
    // The outcome is unknown because an earlier attempt of the same call may have taken effect.
    case .sessionRefused, .other: answer = CallResult(.unknown("\(result)"))
    }
    note(receipt, key, &answer)
    return answer
  }

  private func read(_ key: String, _ level: Call.Level, _ timeout: Duration) async -> CallResult {
    var options = CallOptions(keyspace: keyspace, timeout: TimeAmount(timeout))
    switch level {
    case .linearizable: options.consistency = .linearizable
    case .stale: options.consistency = .stale
    case .staleWithin(let age):
      options.consistency = .stale
      options.maximumAge = TimeAmount(age)
    case .session:
      options.consistency = .session
      let (group, index) = session.withLock { session in
        let group = session.groups[key]
        return (group, group.flatMap { session.seen[$0] })
      }
      options.after = index
      options.afterGroup = group
    }
    let outcome = await client.perform(.get(key: Bytes(key)), options)
    guard case .record(let record, let receipt) = outcome else { return failure(outcome) }
    var answer = CallResult(.done)
    answer.value = record.map { String(decoding: $0.value.array, as: UTF8.self) }
    answer.version = record?.version.rawValue ?? 0
    note(receipt, key, &answer)
    return answer
  }

  private func scan(_ prefix: String, _ timeout: Duration) async -> CallResult {
    let deadline = ContinuousClock.now + timeout
    var query = ScanQuery(
      from: Bytes(prefix), to: KeyOrder.end(ofPrefix: Bytes(prefix)), limit: Self.pageRecords)
    var answer = CallResult(.done)
    repeat {
      let left = deadline - ContinuousClock.now
      let outcome = await client.perform(
        .scan(query),
        CallOptions(keyspace: keyspace, timeout: TimeAmount(left), consistency: .linearizable))
      guard case .page(let page) = outcome else { return failure(outcome) }
      for record in page.records {
        answer.entries.append(
          CallResult.Entry(
            key: String(decoding: record.key.array, as: UTF8.self),
            value: String(decoding: record.record.value.array, as: UTF8.self)))
      }
      query.advance(past: outcome)
    } while query.token != nil
    return answer
  }

  /// Runs a workflow as a saga. The last step is the pivot: once it has taken effect, the saga
  /// cannot be compensated.
  private func run(_ workflow: Workflow, _ timeout: Duration) async -> CallResult {
    var saga = SagaBuilder("workflow")
    for (at, step) in workflow.steps.enumerated() {
      var options = SagaStepOptions(keyspace: keyspace, pivot: at == workflow.steps.count - 1)
      switch step.change {
      case .add(let delta): saga.add(step.key, delta, within: 0...Int64.max, as: options)
      case .append(let text): saga.append(step.key, SagaText(text), as: options)
      case .create(let text):
        options.takesLock = !options.isPivot
        saga.put(step.key, SagaText(text), ifAbsent: true, as: options)
      }
    }
    let deadline = ContinuousClock.now + timeout
    let options = Options(keyspace: keyspace, timeout: timeout)
    do throws(KVError) {
      try await client.startSaga(saga, id: workflow.id, options: options)
    } catch {
      return error.outcome == .rejected
        ? CallResult(.refused(error.message)) : CallResult(.unknown(error.message))
    }
    // The saga has started and continues even if the status requests fail.
    while ContinuousClock.now < deadline {
      if let end = (try? await client.saga(workflow.id, options: options))?.workflowEnd {
        var answer = CallResult(.done)
        answer.value = end.rawValue
        return answer
      }
      try? await Task.sleep(for: Self.workflowPause)
    }
    return CallResult(.unknown("timed out waiting for the saga to finish"))
  }

  // MARK: Responses

  private func failure(_ outcome: Outcome) -> CallResult {
    switch outcome {
    case .rejected(let failure): CallResult(.refused(failure.message))
    case .unknown(let failure): CallResult(.unknown(failure.message))
    default: CallResult(.unknown("the response does not match the request"))
    }
  }

  private func note(_ receipt: KVWire.Receipt, _ key: String, _ answer: inout CallResult) {
    answer.node = receipt.node.rawValue
    answer.served = receipt.served.name
    session.withLock { session in
      session.groups[key] = receipt.group
      session.seen[receipt.group] = max(session.seen[receipt.group] ?? .zero, receipt.index)
    }
  }
}

internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVEtcdWire
internal import KVFrontEnd
internal import KVLoop
internal import KVNodeContract

/// The KV service.
struct KeyCalls {
  let call: EtcdCall
  let store: CallerStore

  /// Needs a task only for an operation on several keys, for the first use of the keyspace, and to
  /// repeat a serializable read.
  func start(_ kind: OperationDecoder.Kind, _ bytes: Bytes) throws(EtcdError) {
    let (operation, isSerializable) = try OperationDecoder.decode(kind, from: bytes)
    let options = store.options(timeout: timeout, isSerializable: isSerializable)
    if case .range(let query) = operation, case .range = query.keys {
      return call.runWhileOpen { try await read(query, options) }
    }
    if HistoryRequest.operation(operation).scans {
      return call.runWhileOpen { try respond(await store.send(.operation(operation), options)) }
    }
    func startWithKeyspace() {
      let body: @Sendable () async throws -> Void = {
        try respond(await store.send(.operation(operation), options))
      }
      if !isSerializable { call.run(body) } else if call.isOpen { call.runWhileOpen(body) }
    }
    guard store.keyspace.isOpen else { return startWithKeyspace() }
    let mark = isSerializable ? store.keyspace.returned.mark : nil
    guard mark?.revision != 0 else { return startWithKeyspace() }
    store.client.start(.history(.operation(operation)), options) { outcome in
      guard !outcome.lacksKeyspace else { return startWithKeyspace() }
      if let mark, mark.isAhead(of: outcome) { return startWithKeyspace() }
      do throws(EtcdError) {
        try respond(store.reply(from: outcome))
      } catch {
        call.finish(error)
      }
    }
  }

  func compact(_ request: ProtoMessage) async throws -> [UInt8] {
    try await store.send(.compact(Revision(request.integer(1)))).header.response()
  }

  /// A write is not retried after its caller's deadline.
  private var timeout: TimeAmount {
    guard let deadline = call.caller.deadline else { return EtcdLimits.timeout }
    let now = SystemClock.instant()
    return min(EtcdLimits.timeout, max(deadline, now) - now + .milliseconds(1))
  }

  private func read(_ query: RangeQuery, _ options: CallOptions) async throws {
    let gate = call.service.ranges
    let user = UserID(name: store.user.name)
    let wait = Duration.milliseconds(options.timeout.milliseconds)
    guard (try? await gate.enter(for: user, within: wait)) != nil else {
      throw EtcdError.tooManyRequests
    }
    defer { gate.leave(for: user) }
    guard call.isOpen else { return }
    let memory = RequestBudget.Reservation(in: call.service.frontEnd.budget)
    defer { memory.release() }
    let reply = try await store.perform {
      await store.keepingRevisions(options) { options in
        await store.client.range(query, options) { bytes in
          if !memory.resize(to: bytes) { call.finish(.outOfMemory) }
          return call.isOpen
        }
      }
    }
    memory.release()
    try respond(reply)
  }

  private func respond(_ reply: CallerStore.Reply) throws(EtcdError) {
    let result = try reply.result()
    if call.method == .range, case let bytes = result.encodedSize,
      bytes > EtcdLimits.smallPageBytes,
      call.service.frontEnd.budget.usedBytes + bytes > EtcdLimits.rangeBudgetBytes
    {
      throw .tooManyRequests
    }
    call.respond(reply.header.response(result))
  }
}

package import KVBase
package import KVCommand

/// The part of a `SagaOperation` that makes it a task or a signal. The operation's mutation is a
/// put of the task's input that never runs, and its key is the one on which grants are checked.
package struct OutsideStep: Hashable, Sendable {
  /// The queue of a task, or `nil` for a signal.
  package var queue: String?
  /// The queue of the task's compensation, or `nil` if it needs none.
  package var undoQueue: String?
  /// The fields that a result must have.
  package var results: [String]
  /// Whether the input is the JSON text of an object or an array.
  var hasJSONInput: Bool = false

  package init(queue: String?, undoQueue: String? = nil, results: [String] = []) {
    self.queue = queue
    self.undoQueue = undoQueue
    self.results = results
  }

  var problem: String? {
    for name in [queue, undoQueue].compactMap(\.self) + results {
      if let rule: String = SagaQueue.problem(withName: name) { return "has '\(name)': \(rule)" }
    }
    guard results.count <= SagaLimits.resultFields else {
      return "declares \(results.count) results, and the limit is \(SagaLimits.resultFields)"
    }
    return queue == nil && undoQueue != nil ? "is a signal, which has no compensation" : nil
  }

  /// Encoding: the two queues (short strings, empty for none), u8 `hasJSONInput`, u8 count of the
  /// results, and their names.
  func encode(into writer: inout ByteWriter) {
    writer.append(short: queue ?? "")
    writer.append(short: undoQueue ?? "")
    writer.append(hasJSONInput)
    writer.append(UInt8(results.count))
    for name in results { writer.append(short: name) }
  }

  init(from reader: inout ByteReader) throws(WireError) {
    func name() throws(WireError) -> String? {
      let text: String = try reader.readText(limit: SagaQueue.nameBytes, what: "name")
      return text.isEmpty ? nil : text
    }
    self.init(queue: try name(), undoQueue: try name())
    hasJSONInput = try reader.readBool()
    for _ in 0..<(try reader.read(UInt8.self)) { results.append(try name() ?? "") }
  }
}

extension SagaOperation {
  /// A task, or a signal if `outside` has no queue.
  package init(
    _ outside: OutsideStep, named name: String, in keyspace: KeyspaceID, input: Bytes = Bytes(),
    role: Role
  ) {
    self.init(keyspace, Bytes(), .put(value: input), role: role)
    self.name = name
    self.outside = outside
    timeoutMilliseconds = SagaLimits.defaultWaitMilliseconds
    key = grantedKey ?? key
  }

  package var isSignal: Bool { outside != nil && outside?.queue == nil }

  /// The queue in which a saga waits at this step, or at its compensation.
  package func queue(isUndo: Bool) -> SagaQueue {
    guard let outside else { return SagaQueue(.pause, keyspace, Bytes()) }
    guard let queue: String = outside.queue else {
      return SagaQueue(.signal, keyspace, Bytes(name))
    }
    return SagaQueue(.task, keyspace, Bytes(isUndo ? outside.undoQueue ?? "" : queue))
  }

  /// The `key` that a task or a signal must have.
  var grantedKey: Bytes? {
    guard outside != nil else { return nil }
    return isSignal ? queue(isUndo: false).workKey : queue(isUndo: false).submitKey
  }
}

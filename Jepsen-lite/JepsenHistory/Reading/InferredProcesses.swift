/// Assigns process numbers to the events of a history that has no `:process` fields.
///
/// A completion belongs to the pending invocation of the same request. If several identical
/// requests are pending, the file does not determine their pairs. Each then gets the earliest start
/// among them, which can hide a violation but cannot create one.
struct InferredProcesses {
  /// An operation without its results.
  private struct Request: Hashable {
    var kind: HistoryOperation.Kind
    var key: ExactText?
    var arguments: [HistoryValue?]

    init(_ operation: EDNOperation) {
      kind = operation.kind
      key = operation.key.map(ExactText.init)
      arguments =
        switch kind {
        case .read, .generate: []
        case .txn: [operation.value?.requestedSteps]
        default: [operation.value, operation.expected]
        }
    }
  }

  private var pending: [Request: (start: UInt64, processes: ArraySlice<Int>)] = [:]
  private var idle: [Int] = []
  private var count = 0

  var hasPending: Bool { !pending.isEmpty }

  /// Returns an idle process for an invocation at `time`, and the earliest start that it may have.
  mutating func invoke(_ operation: EDNOperation, at time: UInt64) -> (process: Int, start: UInt64)
  {
    let process = idle.popLast() ?? count
    count = max(count, process + 1)
    let request = Request(operation)
    pending[request, default: (time, [])].processes.append(process)
    let start = min(time, pending[request]?.start ?? time)
    pending[request]?.start = start
    return (process, start)
  }

  /// Returns the process of a completion, or `nil` if no invocation matches. A completion need not
  /// repeat its request if no other request is pending.
  mutating func complete(_ operation: EDNOperation?) -> Int? {
    let exact = operation.map(Request.init).flatMap { pending[$0] == nil ? nil : $0 }
    guard let request = exact ?? (pending.count == 1 ? pending.keys.first : nil),
      let process = pending[request]?.processes.popFirst()
    else { return nil }
    if pending[request]?.processes.isEmpty == true { pending[request] = nil }
    idle.append(process)
    return process
  }
}

extension HistoryValue {
  /// The steps of a transaction without the results of its reads.
  var requestedSteps: HistoryValue {
    guard case .list(let steps) = self else { return self }
    return .list(
      steps.map { step in
        guard case .list(let words) = step, words.first == "r" || words.first == "read" else {
          return step
        }
        return .list(Array(words.prefix(2)))
      })
  }
}

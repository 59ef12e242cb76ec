/// Builds operations from Jepsen events by pairing each process's invocation with its completion.
struct EDNPairing {
  struct Problem: Error { var text: String }

  private struct Open {
    var operation: Int
    var line: Int
    var function: String
  }

  private enum Completion: String { case ok, fail, info }

  private let options: ReadingOptions
  private(set) var operations: [HistoryOperation] = []
  /// Number of client events seen so far.
  private(set) var events = 0
  private(set) var skipped = 0
  private var open: [Int64: Open] = [:]
  /// Whether the events have a `:time` field; `nil` before the first client event. Without `:time`,
  /// an event's sequence number serves as its time.
  private var hasTime: Bool?

  init(_ options: ReadingOptions) { self.options = options }

  mutating func add(_ pairs: [EDNPair], line: Int) throws(Problem) {
    var event = EDNEvent()
    try event.add(pairs)
    guard let process = event.process else {
      // Skip events from the nemesis and from other processes that are not clients.
      skipped += 1
      return
    }
    guard let type = event.type else { throw Problem(text: "field :type is missing") }
    let time = try self.time(of: event)
    events += 1
    if type == "invoke" {
      try begin(event, process, time, line)
    } else if let completion = Completion(rawValue: type) {
      try complete(event, process, time, completion)
    } else {
      throw Problem(text: "unknown :type :\(type); expected :invoke, :ok, :fail or :info")
    }
  }

  private mutating func time(of event: EDNEvent) throws(Problem) -> UInt64 {
    let given = event.time.flatMap { UInt64(exactly: $0) }
    if hasTime == nil { hasTime = given != nil }
    if let given, hasTime == true { return given }
    guard hasTime == false else {
      throw Problem(text: "field :time is missing, though earlier operations have it")
    }
    return UInt64(events) + 1
  }

  private mutating func begin(
    _ event: EDNEvent, _ process: Int64, _ time: UInt64, _ line: Int
  ) throws(Problem) {
    if let earlier = open[process] {
      throw Problem(
        text: "process \(process) invokes :\(event.function ?? "nil") while its"
          + " :\(earlier.function) from line \(earlier.line) is still pending")
    }
    guard operations.count < options.limits.operations else {
      throw Problem(text: "too many operations: the limit is \(options.limits.operations)")
    }
    guard let function = event.function else { throw Problem(text: "field :f is missing") }
    if event.readsTuple(options) {
      throw Problem(
        text: "a read is invoked with \(event.value.text), which looks like a [key value] pair;"
          + " pass --independent if all values in this history are such pairs")
    }
    let meaning = try EDNOperation(event, options)
    open[process] = Open(operation: operations.count, line: line, function: function)
    operations.append(
      HistoryOperation(
        process: Int(process), kind: meaning.kind, key: meaning.key, value: meaning.value,
        expected: meaning.expected, startNanoseconds: time, endNanoseconds: nil,
        outcome: .unknown))
  }

  private mutating func complete(
    _ event: EDNEvent, _ process: Int64, _ time: UInt64, _ completion: Completion
  ) throws(Problem) {
    guard let begun = open.removeValue(forKey: process) else {
      throw Problem(text: "process \(process) completes an operation that it never invoked")
    }
    if let function = event.function, function != begun.function {
      throw Problem(
        text: "process \(process) completes :\(function), but it invoked :\(begun.function)"
          + " on line \(begun.line)")
    }
    let started = operations[begun.operation].startNanoseconds
    guard time >= started else {
      throw Problem(
        text: "process \(process) completes at :time \(time), before its invocation at \(started)")
    }
    switch completion {
    case .info: return
    case .fail:
      let isObservation =
        operations[begun.operation].kind == .cas && event.error == nil
        && options.failedCas == .observed
      operations[begun.operation].outcome =
        isObservation ? .mismatch : .refused(event.error?.text ?? "failed")
    case .ok:
      let kind = operations[begun.operation].kind
      if kind == .read || kind == .generate {
        let meaning = try EDNOperation(event, options, function: begun.function)
        guard meaning.key == operations[begun.operation].key else {
          throw Problem(
            text: "process \(process) completes a read of key \(meaning.key), but line"
              + " \(begun.line) invoked a read of \(operations[begun.operation].key)")
        }
        operations[begun.operation].value = meaning.value
      }
      if kind == .acquire, let token = event.value.integer {
        operations[begun.operation].result = .integer(token)
      }
      operations[begun.operation].outcome = .ok
    }
    operations[begun.operation].endNanoseconds = time
  }
}

/// The fields of a Jepsen event that the reader uses.
struct EDNEvent {
  var type: String?
  var function: String?
  /// `nil` for the nemesis and any other process that is not a client.
  var process: Int64?
  var value = EDNForm.none
  var time: Int64?
  var error: EDNForm?

  /// Returns whether the event is a read of the form `[k nil]` although `options.isIndependent` is
  /// off. An ordinary read invocation has no value. So `[k nil]` must be a key-value pair from
  /// `jepsen.independent`, which prints such pairs as plain vectors.
  func readsTuple(_ options: ReadingOptions) -> Bool {
    guard !options.isIndependent, function == "read", case .sequence(let parts) = value else {
      return false
    }
    return parts.count == 2 && parts[1].isNone
  }

  mutating func add(_ pairs: [EDNPair]) throws(EDNPairing.Problem) {
    var hasProcess = false
    for pair in pairs {
      guard case .keyword(let name) = pair.key else { continue }
      switch name {
      case "type": type = pair.value.name
      case "f": function = pair.value.name
      case "process":
        hasProcess = true
        process = pair.value.integer
      case "value": value = pair.value
      case "time": time = pair.value.integer
      case "error": error = pair.value.isNone ? nil : pair.value
      default: break
      }
    }
    guard hasProcess else { throw EDNPairing.Problem(text: "field :process is missing") }
  }
}

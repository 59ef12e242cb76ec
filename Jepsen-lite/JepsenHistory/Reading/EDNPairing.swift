/// Builds operations from Jepsen events by pairing each process's invocation with its completion.
/// Events in JSON are converted to EDN forms first.
struct EDNPairing {
  struct Problem: Error { var text: String }

  private struct Open {
    var operation: Int
    var line: Int
    var function: String
    var value: EDNForm
    /// The `:key` field, and whether that field or the value names a key.
    var keyField: EDNForm?
    var hasKey: Bool
  }

  private enum Completion: String { case ok, fail, info }

  private let options: ReadingOptions
  private var history = HistoryBuilder()
  private var clock = EventClock()
  private var open: [Int: Open] = [:]
  /// The number of operations that name their key, and the first line of one that does not.
  private var keyed = 0
  private var firstLineWithoutKey: Int?
  private var firstLineReadingSet: Int?
  private var hasInvocations = false
  private var hasReadArguments = false
  /// `nil` if the events have a `:process` field.
  private var inferred: InferredProcesses?
  private var eventsInFile: Int64 = 0

  /// Number of client events seen so far.
  var events: Int { clock.events }

  init(_ options: ReadingOptions) { self.options = options }

  mutating func add(_ event: EDNEvent, line: Int) throws(Problem) {
    let place = FilePosition.Event(line: line, index: event.index ?? eventsInFile)
    eventsInFile += 1
    guard try isFromClient(event, line) else { return }
    guard let type = event.type else { throw Problem(text: "field :type is missing") }
    for name in event.otherFields { history.ignore(field: name, line: line) }
    let time = try clock.time(of: event, line: line, &history)
    if type == "invoke" {
      hasInvocations = true
      try begin(event, time, place)
    } else if let completion = Completion(rawValue: type) {
      if !hasInvocations, event.isTransaction {
        // The earliest possible start imposes no real-time order.
        history.warn("a transaction has no invocation, so its start time is unknown", line: line)
        history.hasTimes = false
        try begin(event, 0, place)
      }
      try complete(event, time, completion, place)
    } else {
      throw Problem(text: "unknown :type :\(type); expected :invoke, :ok, :fail or :info")
    }
  }

  mutating func finish(_ format: HistoryFormat, layout: String) -> RecordedHistory {
    if keyed > 0, keyed < history.operations.count, let line = firstLineWithoutKey {
      history.warn(
        "only some operations have a key; the others were checked as key \(EDNOperation.onlyKey)",
        line: line)
    }
    if let line = firstLineReadingSet, history.operations.contains(where: { $0.kind == .append }) {
      history.warn("a read of a list returned a set, which has no order", line: line)
    }
    nameAccounts()
    var recorded = history.finish(format, layout: layout)
    recorded.hasEvents = true
    recorded.hasReadArguments = hasReadArguments
    return recorded
  }

  /// Older bank tests read the balances as a vector that is indexed by account number. Converts
  /// such reads to maps.
  private mutating func nameAccounts() {
    guard firstLineReadingSet == nil, history.operations.contains(where: { $0.kind == .transfer })
    else { return }
    for index in history.operations.indices where history.operations[index].kind == .read {
      guard case .list(let balances)? = history.operations[index].value,
        let fields = HistoryValue.sorted(balances.enumerated().map { .init(String($0), $1) })
      else { continue }
      history.operations[index].value = .map(fields)
    }
  }

  /// Returns false if the event is to be skipped.
  private mutating func isFromClient(_ event: EDNEvent, _ line: Int) throws(Problem) -> Bool {
    if event.isFromNemesis {
      history.skippedEvents += 1
      if let function = event.function, let kind = EDNOperation.kind(function), kind != .read {
        history.warn("skipped a :\(function) by the nemesis", line: line)
      }
      return false
    }
    if event.type == "info", event.process.integer == nil, hasInvocations || !event.isTransaction,
      try !isPending(event)
    {
      // The event completes no operation. Monitors and additional nemeses log such events.
      history.warn("skipped an :info event of process \(event.process.text)", line: line)
      return false
    }
    if clock.events == 0, !event.hasProcess { inferred = InferredProcesses() }
    guard event.hasProcess == (inferred == nil) else {
      throw Problem(
        text: event.hasProcess
          ? "field :process is present, though earlier operations lack it"
          : "field :process is missing, though earlier operations have it")
    }
    if event.hasProcess, event.process.isNone { throw Problem(text: "field :process is nil") }
    return true
  }

  /// Returns whether an event without a process number may complete an operation.
  private func isPending(_ event: EDNEvent) throws(Problem) -> Bool {
    guard event.hasProcess else {
      let isOperation = event.function.map { EDNOperation.kind($0) != nil } ?? true
      return isOperation && inferred?.hasPending ?? true
    }
    let name = try EDNOperation.identifier(event.process)
    return history.knownProcess(named: name).map { open[$0] != nil } ?? false
  }

  private mutating func process(of event: EDNEvent) throws(Problem) -> Int {
    if let number = event.process.integer { return history.process(numbered: number) }
    return history.process(named: try EDNOperation.identifier(event.process))
  }

  /// Returns the process and the start time of an invocation.
  private mutating func invoker(
    _ event: EDNEvent, _ meaning: EDNOperation, _ time: UInt64, _ line: Int
  ) throws(Problem) -> (process: Int, start: UInt64) {
    guard let found = inferred?.invoke(meaning, at: time) else {
      let process = try process(of: event)
      guard let earlier = open[process] else { return (process, time) }
      throw Problem(
        text: "process \(event.process.text) invokes :\(event.function ?? "nil") while its"
          + " :\(earlier.function) from line \(earlier.line) is still pending")
    }
    guard meaning.kind != .acquire, meaning.kind != .release else {
      throw Problem(text: "field :process is missing, which identifies the holder of a lock")
    }
    if found.start != time {
      history.warn(
        "identical operations without :process overlap, so each was given the earliest start among"
          + " them", line: line)
    }
    return found
  }

  /// Returns the process of a completion.
  private mutating func completer(_ event: EDNEvent) throws(Problem) -> Int {
    guard inferred != nil else { return try process(of: event) }
    let meaning = try? EDNOperation(event, options, function: event.isTransaction ? "txn" : nil)
    guard let process = inferred?.complete(meaning) else {
      throw Problem(text: "field :process is missing, and no pending invocation matches this event")
    }
    return process
  }

  private mutating func begin(
    _ event: EDNEvent, _ time: UInt64, _ place: FilePosition.Event
  ) throws(Problem) {
    let line = place.line
    guard history.operations.count < options.limits.operations else {
      throw Problem(text: "too many operations: the limit is \(options.limits.operations)")
    }
    guard let function = event.isTransaction ? "txn" : event.function else {
      throw Problem(text: "field :f is missing")
    }
    if event.readsTuple(options) {
      throw Problem(
        text: "a read is invoked with \(event.value.text), which looks like a [key value] pair;"
          + " pass --independent if all values in this history are such pairs")
    }
    let meaning = try EDNOperation(event, options, function: function)
    let (process, start) = try invoker(event, meaning, time, line)
    for warning in meaning.warnings { history.warn(warning, line: line) }
    if meaning.key != nil {
      keyed += 1
    } else if firstLineWithoutKey == nil {
      firstLineWithoutKey = line
    }
    open[process] = Open(
      operation: history.operations.count, line: line, function: function, value: event.value,
      keyField: event.key, hasKey: meaning.key != nil)
    history.positions.append(FilePosition(place))
    history.operations.append(
      HistoryOperation(
        process: process, kind: meaning.kind, key: meaning.key ?? EDNOperation.onlyKey,
        value: meaning.value, expected: meaning.expected, startNanoseconds: start,
        endNanoseconds: nil, outcome: .unknown))
  }

  private mutating func complete(
    _ event: EDNEvent, _ time: UInt64, _ completion: Completion, _ place: FilePosition.Event
  ) throws(Problem) {
    var name: String { event.hasProcess ? "process \(event.process.text)" : "the event" }
    guard let begun = open.removeValue(forKey: try completer(event)) else {
      throw Problem(text: "\(name) completes an operation that it never invoked")
    }
    if let function = event.function, function != begun.function {
      throw Problem(
        text: "\(name) completes :\(function), but it invoked :\(begun.function)"
          + " on line \(begun.line)")
    }
    var operation = history.operations[begun.operation]
    guard time >= operation.startNanoseconds else {
      throw Problem(
        text: "\(name) completes at :time \(time), before its invocation at"
          + " \(operation.startNanoseconds)")
    }
    var key: String?
    if let form = event.key, form != begun.keyField { key = try EDNOperation.identifier(form) }
    switch completion {
    case .info: break
    case .fail:
      let isObservation =
        operation.kind == .cas && event.error == nil && options.failedCas == .observed
      operation.outcome = isObservation ? .mismatch : .refused(event.error?.text ?? "failed")
    case .ok:
      operation.outcome = .ok
      key = try readResult(of: event, begun, into: &operation, place.line) ?? key
    }
    if let key, !begun.hasKey {
      operation.key = key
      keyed += 1
    } else if let key, !key.hasSameBytes(as: operation.key) {
      throw Problem(
        text: "\(name) completes an operation on key \(key), but line \(begun.line) invoked it on"
          + " key \(operation.key)")
    }
    if completion != .info { operation.endNanoseconds = time }
    history.operations[begun.operation] = operation
    history.positions[begun.operation].last = place
  }

  /// Reads the value of an `:ok` event. Returns the key of a read, if the event names one.
  private mutating func readResult(
    of event: EDNEvent, _ begun: Open, into operation: inout HistoryOperation, _ line: Int
  ) throws(Problem) -> String? {
    switch operation.kind {
    case .read, .generate:
      let meaning = try EDNOperation(event, options, function: begun.function)
      if begun.hasKey, begun.keyField == nil, meaning.key == nil {
        throw Problem(
          text: "expected a tagged [k v] pair as on line \(begun.line), found \(event.value.text)")
      }
      if let argument = operation.value, argument != meaning.value {
        if argument.isFilledCollection { hasReadArguments = true }
        if argument.requestedSteps != meaning.value?.requestedSteps {
          history.warn("ignored the :value of an invoked :\(begun.function)", line: begun.line)
        }
      }
      operation.value = meaning.value
      if meaning.isSet, firstLineReadingSet == nil { firstLineReadingSet = line }
      return meaning.key
    case .txn:
      let invoked = operation
      let meaning = try EDNOperation(event, options, function: begun.function)
      operation.value = meaning.value
      guard meaning.kind == .txn, operation.value?.requestedSteps == invoked.value?.requestedSteps
      else {
        throw Problem(
          text: "the completed :txn \(event.value.text) has other operations than its invocation"
            + " on line \(begun.line)")
      }
      return nil
    case .acquire:
      if let token = event.value.integer { operation.result = .integer(token) }
    default: break
    }
    guard operation.result == nil, !event.value.isNone, event.value != begun.value else {
      return nil
    }
    // The forms can differ and still mean the same, as two orders of a set do.
    let meaning = try? EDNOperation(event, options, function: begun.function)
    let isSame =
      meaning.map {
        $0.value == operation.value && $0.expected == operation.expected && $0.warnings.isEmpty
          && ($0.key == nil || $0.key == operation.key)
      } ?? false
    if !isSame {
      history.warn(
        "ignored the :value of a completed :\(begun.function), which differs from the invocation's",
        line: line)
    }
    return nil
  }
}

extension HistoryValue {
  fileprivate var isFilledCollection: Bool {
    switch self {
    case .text, .integer: false
    case .list(let elements): !elements.isEmpty
    case .map(let fields): !fields.isEmpty
    }
  }
}

/// Assigns times to client events. Without `:time`, an event's sequence number serves as its time.
private struct EventClock {
  private(set) var events = 0
  /// Whether the events have a `:time` field; `nil` before the first client event.
  private var hasTime: Bool?
  private var lastIndex = Int64.min

  mutating func time(
    of event: EDNEvent, line: Int, _ history: inout HistoryBuilder
  ) throws(EDNPairing.Problem) -> UInt64 {
    events += 1
    let given = event.time?.integer.flatMap { UInt64(exactly: $0) }
    if hasTime == nil { hasTime = given != nil }
    if hasTime == true {
      if let given { return given }
      throw EDNPairing.Problem(
        text: event.time.map { "field :time must be a non-negative integer, not \($0.text)" }
          ?? "field :time is missing, though earlier operations have it")
    }
    history.hasTimes = false
    if event.time != nil {
      history.warn(
        "ignored :time and used the order of the file, because the first event has no :time that"
          + " is a non-negative integer", line: line)
    }
    if let index = event.index {
      if index < lastIndex {
        history.warn("ignored :index, which contradicts the order of the file", line: line)
      }
      lastIndex = index
    }
    return UInt64(events)
  }
}

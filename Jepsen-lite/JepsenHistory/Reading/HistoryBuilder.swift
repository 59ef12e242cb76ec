internal import KVText

/// Collects the operations of a history, its process names, and warnings about ignored input.
struct HistoryBuilder {
  var operations: [HistoryOperation] = []
  var positions: [FilePosition] = []
  var skippedEvents = 0
  var hasTimes = true
  private var names: [ExactText: Int] = [:]
  /// The index in `warnings` of each text.
  private var warningIndexes: [String: Int] = [:]
  private var warnings: [(text: String, line: Int, count: Int)] = []
  private var omittedWarnings = 0

  /// Maximum number of distinct warnings. Further warnings are only counted.
  static let maximumWarnings = 50

  /// Fields that describe how an operation was served or logged. They cannot change a verdict.
  private static let harmlessFields: Set = [
    "time", "index", "node", "error", "exception", "final?", "latency", "thread", "debug",
    "comment",
  ]

  /// Returns the provisional number of a named process. `finish` assigns the final number, because
  /// it must differ from the number of every other process in the history.
  mutating func process(named name: String) -> Int {
    if let known = names[ExactText(name)] { return known }
    let number = Int.min + names.count
    names[ExactText(name)] = number
    return number
  }

  func knownProcess(named name: String) -> Int? { names[ExactText(name)] }

  /// Returns the number of a numbered process. A number that could collide with a provisional
  /// number is treated as a name.
  mutating func process(numbered number: Int64) -> Int {
    number < Int64.min / 2 ? process(named: String(number)) : Int(number)
  }

  /// Records that a field was not interpreted, and warns unless the field is harmless.
  mutating func ignore(field name: String, line: Int) {
    guard !Self.harmlessFields.contains(name) else { return }
    warn("ignored the unknown field \"\(name.prefix(80))\"", line: line)
  }

  /// Warns about input that could change the verdict. Equal texts are reported once, with a count.
  mutating func warn(_ text: String, line: Int) {
    if let index = warningIndexes[text] {
      warnings[index].count += 1
    } else if warnings.count < Self.maximumWarnings {
      warningIndexes[text] = warnings.count
      warnings.append((text, line, 1))
    } else {
      omittedWarnings += 1
    }
  }

  mutating func finish(_ format: HistoryFormat, layout: String) -> RecordedHistory {
    let processNames = numberNamedProcesses()
    var history = RecordedHistory(format: format, layout: layout, operations: operations)
    history.positions = positions
    history.skippedEvents = skippedEvents
    history.hasTimes = hasTimes
    history.processNames = processNames
    history.warnings = warnings.map { text, line, count in
      let place = count == 1 ? "line \(line)" : "\(count) times, first on line \(line)"
      return "\(text.escaped) (\(place)); this may affect the verdict"
    }
    if omittedWarnings > 0 { history.warnings.append("omitted \(omittedWarnings) more warnings") }
    return history
  }

  /// Gives the named processes the lowest unused numbers, in order of first appearance.
  private mutating func numberNamedProcesses() -> [Int: String] {
    guard !names.isEmpty else { return [:] }
    let used = Set(operations.lazy.map(\.process))
    var numbers: [Int: Int] = [:]
    var processNames: [Int: String] = [:]
    var next = 0
    for (name, provisional) in names.sorted(by: { $0.value < $1.value }) {
      while used.contains(next) { next += 1 }
      numbers[provisional] = next
      processNames[next] = name.text
      next += 1
    }
    for index in operations.indices {
      if let number = numbers[operations[index].process] { operations[index].process = number }
    }
    return processNames
  }
}

internal import JepsenHistory

/// The parsed command line of `jepsen-lite check`.
package struct CheckArguments: Sendable {
  package var file = ""
  /// If `nil`, the model is inferred from the operations.
  var model: LinearizabilityChecker.Model?
  package var initial: String?
  package var format: String?
  package var failedCas: String?
  package var isIndependent = false
  package var seconds: Double = 60
  package var megabytes = 2048
  package var witnessFile: String?
  package var isJSON = false
  package var leaseSeconds: Double?
  package var isOverdraftAllowed = true

  package static let usage = """
    usage: jepsen-lite check FILE [options]
      FILE               a recorded history; - reads standard input
      --model MODEL      register, list, set, counter, bank, scan, ids or locks
                         (default: inferred from the operations)
      --initial VALUE    initial value of every register or counter, or a JSON
                         map of a bank's initial account balances
                         (default: absent; 0 for a counter)
      --failed-cas HOW   observed: a failed cas saw a different value;
                         ignored: a failed cas carries no information
                         (default: observed for json, ignored for edn; a cas
                         that failed with an error is always ignored)
      --format FORMAT    json (kvstore's JSON lines) or edn (Jepsen's format)
                         (default: detected from the first bytes)
      --independent      edn only: every value is a [key value] vector
      --lease SECONDS    locks only: time after which another process may take
                         a held lock (default: never)
      --no-overdraft     bank only: balances must never be negative
      --seconds N        time limit for the check (default: 60)
      --memory MB        memory limit for the check (default: 2048)
      --witness FILE     write a violation's operations to FILE as JSON lines
      -o, --output FORM  text or json (default: text)
    exit codes: 0 passed, 1 violated, 2 usage error or unreadable file,
      3 unknown, 4 invalid (the history proves nothing)
    """

  /// A usage error, with its message.
  package struct Problem: Error { package var text: String }

  package init(_ arguments: [String]) throws(Problem) {
    var remaining = arguments[...]
    var files: [String] = []
    while let word = remaining.popFirst() {
      var flag = word
      if word.hasPrefix("--"), let equals = word.firstIndex(of: "=") {
        flag = String(word[..<equals])
        remaining.insert(String(word[word.index(after: equals)...]), at: remaining.startIndex)
      }
      switch flag {
      case "--independent": isIndependent = true
      case "--no-overdraft": isOverdraftAllowed = false
      case "--model", "--initial", "--failed-cas", "--format", "--seconds", "--memory",
        "--lease", "--witness", "-o", "--output":
        guard let value = remaining.popFirst() else { throw Problem(text: "\(flag) needs a value") }
        try apply(flag, value)
      case _ where flag.hasPrefix("-") && flag != "-":
        throw Problem(text: "unknown option \(flag)")
      default: files.append(word)
      }
    }
    guard let file = files.first else {
      throw Problem(text: "no history given; pass a file name, or - for standard input")
    }
    guard files.count == 1 else {
      throw Problem(text: "expected one history file, got \(files.count)")
    }
    self.file = file
  }

  private mutating func apply(_ flag: String, _ value: String) throws(Problem) {
    switch flag {
    case "--model":
      guard let known = LinearizabilityChecker.Model(rawValue: value) else {
        throw Problem(
          text: "unknown model \(value); expected one of \(LinearizabilityChecker.Model.names)")
      }
      model = known
    case "--failed-cas":
      guard FailedCas(rawValue: value) != nil else {
        throw Problem(text: "--failed-cas must be observed or ignored, not \(value)")
      }
      failedCas = value
    case "--format":
      guard HistoryFormat(rawValue: value) != nil else {
        throw Problem(text: "--format must be json or edn, not \(value)")
      }
      format = value
    case "--seconds":
      guard let number = Double(value), number > 0, number <= 1e6 else {
        throw Problem(text: "--seconds needs a number above 0, not \(value)")
      }
      seconds = number
    case "--lease":
      guard let number = Double(value), number > 0, number <= 1e6 else {
        throw Problem(text: "--lease needs a number of seconds above 0, not \(value)")
      }
      leaseSeconds = number
    case "--memory":
      guard let number = Int(value), (1...1_000_000).contains(number) else {
        throw Problem(text: "--memory needs a number of megabytes, not \(value)")
      }
      megabytes = number
    case "-o", "--output":
      guard value == "text" || value == "json" else {
        throw Problem(text: "--output must be text or json, not \(value)")
      }
      isJSON = value == "json"
    case "--initial": initial = value
    default: witnessFile = value
    }
  }

  var readingOptions: ReadingOptions {
    var options = ReadingOptions()
    options.format = format.flatMap { HistoryFormat(rawValue: $0) }
    options.failedCas = failedCas.flatMap { FailedCas(rawValue: $0) }
    options.isIndependent = isIndependent
    return options
  }
}

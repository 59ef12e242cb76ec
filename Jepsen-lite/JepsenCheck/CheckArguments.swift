internal import JepsenHistory
internal import JepsenSupport
internal import KVCommandLine

/// The parsed command line of `jepsen-lite check`.
struct CheckArguments: Sendable {
  let file: String
  /// If `nil`, the model is inferred from the operations.
  let model: LinearizabilityChecker.Model?
  let initial: String?
  private(set) var readingOptions = ReadingOptions()
  let seconds: Double
  let megabytes: Int
  let witnessFile: String?
  let isJSON: Bool
  let leaseSeconds: Double?
  let isOverdraftAllowed: Bool

  init(_ arguments: [String]) throws(UsageError) {
    let settings = try CheckCommand.spec.settings(arguments)
    func duration(_ name: String) throws(UsageError) -> Double {
      try settings.value(name, expected: "a number of seconds above 0 and up to 1000000") {
        Double($0).flatMap { $0 > 0 && $0 <= 1e6 ? $0 : nil }
      }
    }
    file = settings.positionals[0]
    model = try settings.choice("model")
    initial = settings.text("initial")
    seconds = try duration("seconds")
    megabytes = try settings.number("memory", 1...1_000_000)
    witnessFile = settings.text("witness")
    isJSON = try settings.word("output", among: ["text", "json"]) == "json"
    leaseSeconds = settings.has("lease") ? try duration("lease") : nil
    isOverdraftAllowed = !settings.isOn("no-overdraft")
    readingOptions.format = try settings.choice("format")
    readingOptions.failedCas = try settings.choice("failed-cas")
    readingOptions.isIndependent = settings.isOn("independent")
  }
}

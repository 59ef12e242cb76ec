internal import JepsenHistory
internal import JepsenSupport
internal import JepsenTransactions
internal import KVCommandLine

/// The parsed command line of `jepsen-lite check`.
struct CheckArguments: Sendable {
  let file: String
  /// If `nil`, the model is inferred from the operations.
  let model: CheckModel?
  let isolation: Isolation
  let initial: String?
  private(set) var readingOptions = ReadingOptions()
  let seconds: Double
  /// The limit for reading and checking together, if `--memory` was given.
  let memoryBytes: Int?
  let witnessFile: String?
  let htmlFile: String?
  /// Whether a read of `nil` is consistent with every state, as in Knossos.
  let ignoresNilReads: Bool
  /// The name that was passed to `--model`.
  let modelName: String?
  let hasRepeatedFlag: Bool
  let isJSON: Bool
  let leaseSeconds: Double?
  let isOverdraftAllowed: Bool
  private let settings: Settings

  init(_ arguments: [String]) throws(UsageError) {
    let settings = try CheckCommand.spec.settings(arguments)
    func duration(_ name: String) throws(UsageError) -> Double {
      try settings.value(name, expected: "a duration above 0 and up to 1000000s, such as 90s or 5m")
      {
        let seconds = Double($0) ?? Measure.duration($0).map { $0 / .seconds(1) }
        return seconds.flatMap { $0 > 0 && $0 <= 1e6 ? $0 : nil }
      }
    }
    self.settings = settings
    file = settings.positionals[0]
    let name = settings.text("model").map { Settings.trim($0[...]).lowercased() }
    modelName = name
    if let alias = CheckModel.aliases.first(where: { $0.key == name }) {
      model = alias.value
    } else {
      model = try settings.choice("model")
    }
    isolation = try settings.choice("isolation") ?? .strictSerializable
    hasRepeatedFlag = (try? CheckCommand.spec.parse(arguments)) == nil
    htmlFile = settings.text("html")
    ignoresNilReads = try settings.word("nil-read", among: ["observed", "ignored"]) == "ignored"
    initial = settings.text("initial")
    seconds = try duration("seconds")
    memoryBytes = settings.has("memory") ? try Self.memoryBytes(settings) : nil
    witnessFile = settings.text("witness")
    isJSON = try settings.word("output", among: ["text", "json"]) == "json"
    leaseSeconds = settings.has("lease") ? try duration("lease") : nil
    isOverdraftAllowed = !settings.isOn("no-overdraft")
    readingOptions.format = try settings.choice("format")
    readingOptions.encoding = settings.text("encoding")
    readingOptions.failedCas = try settings.choice("failed-cas")
    readingOptions.isIndependent = settings.isOn("independent")
  }

  func isGiven(_ flag: String) -> Bool {
    settings.all.contains { $0.name == flag && $0.origin == .flag }
  }

  private static func memoryBytes(_ settings: Settings) throws(UsageError) -> Int {
    let expected = "a size from 1MiB to 1000000MiB, such as 512MiB or 4GiB (a bare number is MiB)"
    return try settings.value("memory", expected: expected) { text in
      let size = Int(text).map { "\($0)MiB" } ?? (Double(text) == nil ? text : text + "MiB")
      return Measure.bytes(size).flatMap { ((1 << 20)...(1_000_000 << 20)).contains($0) ? $0 : nil }
    }
  }

  /// Returns the shell command that checks a witness file in the same way. It names the model,
  /// because the witness may lack the operations from which the model was inferred.
  func command(checking witness: String, as model: CheckModel) -> String {
    let path = witness.hasPrefix("-") ? "./" + witness : witness
    let omitted: Set = [
      "witness", "html", "model", "format", "encoding", "independent", "failed-cas",
    ]
    return settings.command(again: [path], omitting: omitted) + " --model=\(model.rawValue)"
  }
}

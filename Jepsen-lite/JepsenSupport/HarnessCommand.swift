package import JepsenHistory
package import KVCommandLine

/// The exit codes of `jepsen-lite`. Scripts depend on the numeric values.
package enum HarnessExit: Int32, Sendable {
  case passed = 0
  case violated = 1
  case usage = 2
  case unknown = 3
  case invalid = 4

  package init(_ status: Verdict.Status) {
    switch status {
    case .passed: self = .passed
    case .violated: self = .violated
    case .unknown: self = .unknown
    case .invalid: self = .invalid
    }
  }
}

/// A subcommand of `jepsen-lite`.
package protocol HarnessCommand {
  static var spec: CommandSpec { get }
  static var help: String { get }
  /// Whether `--help` and `-h` can be the value of a flag. Otherwise they request the help text in
  /// any position.
  static var acceptsHelpAsValue: Bool { get }

  /// Throws if the arguments, or the files that they name, do not let the command start.
  static func execute(_ arguments: [String]) async throws -> HarnessExit
}

extension HarnessCommand {
  package static var help: String { spec.help(environmentPrefix: nil) }
  package static var acceptsHelpAsValue: Bool { false }

  package static func run(_ arguments: [String]) async -> HarnessExit {
    do {
      let wantsHelp =
        acceptsHelpAsValue
        ? try spec.parse(arguments, lastValueWins: true).helpRequested
        : arguments.contains("--help") || arguments.contains("-h")
      guard wantsHelp else { return try await execute(arguments) }
      Terminal.show(String(help.dropLast()))
      return .passed
    } catch {
      Console.reportError(spec.name, "\(error)")
      return .usage
    }
  }
}

extension CommandSpec {
  /// Parses a command line of the harness, in which a flag overrides its earlier occurrences.
  package func settings(_ arguments: [String]) throws(UsageError) -> Settings {
    Settings(self, try parse(arguments, lastValueWins: true))
  }

  /// Returns a warning for each flag whose value overrides an earlier one in `arguments`.
  package func overrideWarnings(_ arguments: [String]) -> [String] {
    let names = arguments.map { $0.prefix { $0 != "=" } }
    return flags.filter { flag in
      flag.value != nil && !flag.repeats && names.count { $0 == "--\(flag.name)" } > 1
    }.map { "--\($0.name) is given more than once: only its last value is used" }
  }
}

/// Accessors for flags that have a value, either from the user or by default.
extension Settings {
  package func value<Value>(
    _ name: String, expected: String, _ parse: (String) -> Value?
  ) throws(UsageError) -> Value {
    guard let value = text(name).flatMap(parse) else { throw invalidValue(name, expected) }
    return value
  }

  package func number<Number: LosslessStringConvertible & Comparable>(
    _ name: String, _ range: ClosedRange<Number>
  ) throws(UsageError) -> Number {
    try value(name, expected: "a number from \(range.lowerBound) to \(range.upperBound)") {
      Number($0).flatMap { range.contains($0) ? $0 : nil }
    }
  }

  /// Parses a duration and returns it as a multiple of `unit`, which is also the unit of a bare
  /// number.
  package func duration(
    _ name: String, _ range: ClosedRange<Double>, unit: Duration = .seconds(1),
    isWhole: Bool = false
  ) throws(UsageError) -> Double {
    let bounds = [range.lowerBound, range.upperBound].map {
      Measure.show(milliseconds: UInt64((unit * $0 / .milliseconds(1)).rounded()))
    }
    let units = unit == .seconds(1) ? "seconds" : "milliseconds"
    let expected =
      "a duration from \(bounds[0]) to \(bounds[1])\(isWhole ? " in whole \(units)" : "") "
      + "(a bare number is \(units))"
    return try value(name, expected: expected) { text in
      guard let count = Double(text) ?? Measure.duration(text).map({ $0 / unit }),
        range.contains(count)
      else { return nil }
      // Rounding to a millionth of the unit removes floating-point error.
      let rounded = (count * 1e6).rounded() / 1e6
      return isWhole && rounded != rounded.rounded() ? nil : rounded
    }
  }

  package func word(_ name: String, among words: [String]) throws(UsageError) -> String {
    try choice(name, words.map { ($0, $0) }) ?? ""
  }

  /// Returns the case that the flag names, or `nil` if the flag has no value.
  package func choice<Value: CaseIterable & RawRepresentable<String>>(
    _ name: String
  ) throws(UsageError) -> Value? {
    try choice(name, Value.allCases.map { ($0.rawValue, $0) })
  }
}

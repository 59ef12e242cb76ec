internal import JepsenHistory
internal import KVBase

/// A measured value in the JSON output.
package enum CrashFact: Hashable, Sendable {
  case integer(Int)
  case text(String)
  case numbers([Double])
  case texts([String])

  var json: String {
    switch self {
    case .integer(let value): "\(value)"
    case .text(let text): JSON.quoted(text)
    case .numbers(let values): "[" + values.map { "\($0)" }.joined(separator: ",") + "]"
    case .texts(let texts): "[" + texts.map { JSON.quoted($0) }.joined(separator: ",") + "]"
    }
  }
}

/// The results of one crash scenario.
package struct CrashReport: Sendable {
  package let scenario: CrashScenario
  package private(set) var lines: [String] = []
  package private(set) var facts: [(name: String, fact: CrashFact)] = []
  package private(set) var violations: [String] = []
  /// Reasons why the run was not a valid test.
  package private(set) var invalid: [String] = []

  init(_ scenario: CrashScenario) { self.scenario = scenario }

  mutating func addLine(_ line: String) { lines.append(line) }
  mutating func fact(_ name: String, _ fact: CrashFact) { facts.append((name, fact)) }
  mutating func violated(_ what: String) { violations.append(what) }
  mutating func proves(nothing why: String) { invalid.append(why) }

  /// Reports durations in milliseconds, both as a line of text and as a JSON value.
  mutating func times(_ title: String, _ name: String, _ nanoseconds: [UInt64]) {
    guard !nanoseconds.isEmpty else { return }
    let spread = DurationSummary(nanoseconds)
    let padded = title + String(repeating: " ", count: max(0, 31 - title.count))
    addLine("\(padded) \(spread)")
    fact(name + "_ms", .numbers(nanoseconds.map { Double($0 / 10_000) / 100 }))
  }

  package var verdict: CrashVerdict {
    if !violations.isEmpty { return .violated }
    return invalid.isEmpty ? .passed : .invalid
  }

  /// The human-readable report, wrapped to 80 columns.
  package var text: String {
    var out = "== \(scenario.rawValue)\n"
    for line in lines { out += Self.wrapped(line, indent: "   ") }
    // Print only the first 20 violations, because more of the same kind add no information.
    for line in violations.prefix(20) { out += Self.wrapped("VIOLATED: " + line, indent: "   ") }
    if violations.count > 20 { out += "   VIOLATED: and \(violations.count - 20) more\n" }
    for line in invalid { out += Self.wrapped("INVALID: " + line, indent: "   ") }
    if verdict == .passed { out += "   passed\n" }
    return out
  }

  package var json: String {
    var members = [
      "\"scenario\":\"\(scenario.rawValue)\"", "\"verdict\":\"\(verdict.rawValue)\"",
      "\"violations\":\(CrashFact.texts(violations).json)",
      "\"invalid\":\(CrashFact.texts(invalid).json)",
    ]
    members += facts.map { "\(JSON.quoted($0.name)):\($0.fact.json)" }
    return "{" + members.joined(separator: ",") + "}"
  }

  static func wrapped(_ text: String, indent: String) -> String {
    var out = ""
    for paragraph in text.split(separator: "\n", omittingEmptySubsequences: false) {
      var line = indent
      var hasWord = false
      for word in paragraph.split(separator: " ", omittingEmptySubsequences: false) {
        if hasWord, line.count + 1 + word.count > 80 {
          out += line + "\n"
          line = indent + "  "
          hasWord = false
        }
        line += hasWord ? " \(word)" : "\(word)"
        hasWord = true
      }
      out += line + "\n"
    }
    return out
  }
}

package enum CrashVerdict: String, Sendable {
  case passed, violated, invalid

  package var exitCode: SimulationCommand.ExitCode {
    switch self {
    case .passed: .passed
    case .violated: .violated
    case .invalid: .invalid
    }
  }

  /// Returns the worst verdict among the reports.
  package static func of(_ reports: [CrashReport]) -> CrashVerdict {
    if reports.contains(where: { $0.verdict == .violated }) { return .violated }
    return reports.contains { $0.verdict == .invalid } ? .invalid : .passed
  }
}

/// Summary statistics of measured durations.
package struct DurationSummary: Hashable, Sendable, CustomStringConvertible {
  package let minimum: UInt64
  package let median: UInt64
  package let p90: UInt64
  package let maximum: UInt64

  /// - Parameter times: At least one duration, in nanoseconds.
  package init(_ times: [UInt64]) {
    precondition(!times.isEmpty, "need at least one duration, got \(times.count)")
    let sorted = times.sorted()
    minimum = sorted[0]
    median = sorted.quantile(0.5) ?? 0
    p90 = sorted.quantile(0.9) ?? 0
    maximum = sorted[sorted.count - 1]
  }

  package var description: String {
    "min \(Self.text(minimum))  median \(Self.text(median))  p90 \(Self.text(p90))  "
      + "max \(Self.text(maximum)) ms"
  }

  /// Formats a duration in milliseconds, with one decimal place below 100 ms.
  static func text(_ nanoseconds: UInt64) -> String {
    guard nanoseconds < 100_000_000 else { return "\((nanoseconds + 500_000) / 1_000_000)" }
    let tenths = (nanoseconds + 50_000) / 100_000
    return "\(tenths / 10).\(tenths % 10)"
  }
}

internal import JepsenCluster
internal import JepsenHistory
internal import JepsenSupport
internal import KVBase

/// The results of one crash scenario.
struct CrashReport: Sendable {
  let scenario: CrashScenario
  private var lines: [String] = []
  private var facts: [JSON.Member] = []
  private var violations: [String] = []
  /// The violations that a busy machine can cause.
  private var delays: [String] = []
  /// Reasons why the run was not a valid test.
  private var invalid: [String] = []

  init(_ scenario: CrashScenario) { self.scenario = scenario }

  mutating func addLine(_ line: String) { lines.append(line) }
  /// Adds a measured value to the JSON output. A later value replaces one of the same name, because
  /// a JSON object must not repeat a field.
  mutating func fact(_ name: String, _ value: JSON) {
    facts.removeAll { $0.name == name }
    facts.append(JSON.Member(name, value))
  }
  mutating func fact(_ name: String, _ number: Int) { fact(name, .integer(Int64(number))) }
  mutating func violated(_ what: String) { violations.append(what) }
  mutating func proves(nothing why: String) { invalid.append(why) }

  /// Records a missed time limit or a failed call.
  mutating func tooSlow(_ what: String) {
    violated(what)
    delays.append(what)
  }

  /// If the machine stalled the cluster, delays only make the run invalid.
  mutating func excuseDelays(after stalled: Duration) {
    guard stalled > .zero else { return }
    violations.removeAll(where: delays.contains)
    invalid += delays.map { "\(StallAccount.explanation(stalled)): \($0)" }
  }

  /// Reports durations in milliseconds, both as a line of text and as a JSON value.
  mutating func times(_ title: String, _ name: String, _ nanoseconds: [UInt64]) {
    guard !nanoseconds.isEmpty else { return }
    let spread = DurationSummary(nanoseconds)
    let padded = title + String(repeating: " ", count: max(0, 31 - title.count))
    addLine("\(padded) \(spread)")
    fact(name + "_ms", .array(nanoseconds.map { .number(Double($0 / 10_000) / 100) }))
  }

  var verdict: Verdict.Status { Self.verdict(of: [self]) }

  /// Returns the worst verdict among the reports.
  static func verdict(of reports: [CrashReport]) -> Verdict.Status {
    if reports.contains(where: { !$0.violations.isEmpty }) { return .violated }
    return reports.allSatisfy(\.invalid.isEmpty) ? .passed : .invalid
  }

  /// The human-readable report, wrapped to 80 columns.
  var text: String {
    // Print only the first 20 violations, because more of the same kind add no information.
    var all = lines + violations.prefix(20).map { "VIOLATED: \($0)" }
    if violations.count > 20 { all.append("VIOLATED: and \(violations.count - 20) more") }
    all += invalid.map { "INVALID: \($0)" }
    if verdict == .passed { all.append("passed") }
    return "== \(scenario.rawValue)"
      + all.map { "\n" + Terminal.wrapped("   \($0)", indent: 5) }.joined()
  }

  var json: JSON {
    let common = [
      JSON.Member("scenario", .text(scenario.rawValue)),
      JSON.Member("verdict", .text(verdict.rawValue)),
      JSON.Member("violations", .array(violations.map(JSON.text))),
      JSON.Member("invalid", .array(invalid.map(JSON.text))),
    ]
    return .object(common + facts)
  }
}

/// Summary statistics of measured durations.
struct DurationSummary: Hashable, Sendable, CustomStringConvertible {
  let minimum: UInt64
  let median: UInt64
  let p90: UInt64
  let maximum: UInt64

  /// - Parameter times: At least one duration, in nanoseconds.
  init(_ times: [UInt64]) {
    precondition(!times.isEmpty, "need at least one duration, got \(times.count)")
    let sorted = times.sorted()
    minimum = sorted[0]
    median = sorted.quantile(0.5) ?? 0
    p90 = sorted.quantile(0.9) ?? 0
    maximum = sorted[sorted.count - 1]
  }

  var description: String {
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

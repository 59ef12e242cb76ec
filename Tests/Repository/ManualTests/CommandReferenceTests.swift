import JepsenCheck
import JepsenCrash
import JepsenRun
import JepsenSimulation
import Testing

@testable import KVCommandLine
@testable import kvbench
@testable import kvctl
@testable import kvnode

/// Generates the command reference from the tables that also drive parsing and `--help`.
@Suite struct CommandReferenceTests {
  @Test func thePageOfKvnode() throws {
    let specs = [
      NodeFlags.run, NodeFlags.config, ExportCommand.spec, MarkRestoredCommand.spec,
      RecoverCommand.spec,
    ]
    try check(
      "kvnode", [settings(prefix: NodeFlags.environmentPrefix, example: "data-dir")],
      sections(of: specs))
  }

  @Test func thePageOfKvctl() throws {
    let common = Set(Kvctl.commonFlags.map(\.name))
    try check(
      "kvctl",
      [
        index(Kvctl.commands.map(\.spec)), "## Common flags",
        settings(prefix: Kvctl.environmentPrefix, example: "endpoints"),
        table("Flag", Kvctl.commonFlags.map(row)), "## Exit codes",
        prose(escaped(Overview.exitCodes)),
      ], sections(of: Kvctl.commands.map(\.spec), omitting: common))
  }

  @Test func thePageOfKvbench() throws {
    try check(
      "kvbench", [settings(prefix: Bench.environmentPrefix, example: "clients")],
      sections(of: [Bench.spec]))
  }

  @Test func thePageOfJepsenLite() throws {
    let specs = [
      RunCommand.spec, ComparisonCommand.spec, StageCommand.spec, ReplayCommand.spec,
      JudgeCommand.spec, CheckCommand.spec, SimulationCommand.spec, SelfTestCommand.spec,
      MovesCommand.spec, GossipCommand.spec, BenchCommand.spec, CrashCommand.spec,
    ]
    try check(
      "jepsen-lite",
      ["[Jepsen-lite](../../testing/jepsen-lite.md) explains how to run a test.", index(specs)],
      sections(of: specs, marksSettings: false))
  }

  private func check(_ program: String, _ introduction: [String], _ sections: [String]) throws {
    let head = ["# \(program) reference", "Each command prints the same text with `--help`."]
    try GeneratedPage.check("reference/commands/\(program).md", head + introduction + sections)
  }

  private func settings(prefix: String, example: String) -> String {
    prose(
      "A flag that is marked with † must be given on the command line. Every other flag can also "
        + "be set by an environment variable, such as "
        + "`\(Settings.variable(example, prefix: prefix))` for `--\(example)`, or by a line "
        + "`name = value` in the file given with `--config`. The command line overrides the "
        + "environment, and the environment overrides the file.")
  }

  private func index(_ specs: [CommandSpec]) -> String {
    table("Command", specs.map { (link(to: $0), $0.summary) })
  }

  private func link(to spec: CommandSpec) -> String {
    "[`\(spec.name)`](#\(spec.name.replacing(" ", with: "-")))"
  }

  /// The first command with a flag describes it. A later command whose row would be identical only
  /// names the flag and links to that description.
  private func sections(
    of specs: [CommandSpec], omitting common: Set<String> = [], marksSettings: Bool = true
  ) -> [String] {
    var firstCommands: [String: Int] = [:]
    var blocks: [String] = []
    for (position, spec) in specs.enumerated() {
      var rows: [(String, String)] = spec.positionals.map { ("`\($0.name)`", $0.help) }
      var sharedFlags: [Int: [String]] = [:]
      for flag in spec.flags where !common.contains(flag.name) {
        let heading = marksSettings ? row(flag).0 : "`\(flag.heading)`"
        let text = heading + flag.explanation
        if let first = firstCommands[text] {
          sharedFlags[first, default: []].append("`--\(flag.name)`")
        } else {
          firstCommands[text] = position
          rows.append((heading, flag.explanation))
        }
      }
      for (first, names) in sharedFlags.sorted(by: { $0.key < $1.key }) {
        rows.append((names.joined(separator: ", "), "see \(link(to: specs[first]))"))
      }
      blocks += section(spec, rows: rows)
    }
    return blocks
  }

  private func section(_ spec: CommandSpec, rows: [(String, String)]) -> [String] {
    let examples = spec.examples.map { "# \($0.meaning)\n\($0.line)" }.joined(separator: "\n")
    let summary = spec.summary.prefix(1).uppercased() + spec.summary.dropFirst()
    return [
      "## \(spec.name)", prose(escaped(summary.hasSuffix(".") ? summary : summary + ".")),
      "```text\n\(spec.usageLine)\n\n\(examples)\n```",
    ] + (rows.isEmpty ? [] : [table("Argument", rows)]) + spec.notes.map { prose(escaped($0)) }
  }

  private func row(_ flag: Flag) -> (String, String) {
    ("`\(flag.heading)`" + (flag.isSetting ? "" : " †"), flag.explanation)
  }

  private func table(_ heading: String, _ rows: [(String, String)]) -> String {
    let lines = rows.map { "| \($0.replacing("|", with: "\\|")) | \(escaped($1)) |" }
    return (["| \(heading) | Description |", "| --- | --- |"] + lines).joined(separator: "\n")
  }

  private func prose(_ text: String) -> String {
    TextLayout.wrapped(text, width: 100).joined(separator: "\n")
  }

  /// Help texts are plain text, so characters that Markdown would interpret are escaped.
  private func escaped(_ text: String) -> String {
    text.replacing(/[\\|<*_$]/) { "\\\($0.output)" }
  }
}

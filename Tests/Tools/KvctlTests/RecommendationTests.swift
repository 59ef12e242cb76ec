import Foundation
import TestSupport
import Testing

@testable import KVCommandLine
@testable import kvbench
@testable import kvctl
@testable import kvnode

/// Runs the commands and flags that the programs' messages and help texts recommend.
@Suite(.ownProcess) struct RecommendationTests {
  private let specs =
    Kvctl.commands.map(\.spec) + [Bench.spec, NodeFlags.run, ExportCommand.spec]
    + [RecoverCommand.spec]

  /// The string literals of the programs and libraries in `folder`, with concatenations joined.
  private func messages(in folder: String = "") throws -> [Substring] {
    let source = try TestProgram.bash(
      [
        "-c",
        #"""
        find . -name '*.swift' -not -path '*/Completion/*' \
          -not -path '*/Page/*' -print0 | xargs -0 grep -h '"' | grep -v '^ *//' |
          sed -zE 's/"\s*\+\s*"//g' | grep -E 'kv(ctl|node|bench) |--[a-z]'
        """#,
      ], environment: [:], in: Repository.url(of: "Sources/" + folder).path
    ).run().text
    return source.split(separator: "\n")
  }

  /// `commands` has the first words of the commands whose flags the messages in `folder` may name.
  /// Any other command must be named in the message.
  @Test(
    .fullOnly,
    arguments: [
      ("", "kvctl|kvnode|kvbench"), ("Tools/kvnode", "kvnode"),
      ("Tools/kvbench", "kvbench|keyspace"),
      ("Tools/kvctl/Import", "import"), ("Tools/kvctl/Sagas", "saga"),
      ("Tools/kvctl/Backup", "backup"), ("Tools/kvctl/Certificates", "certs|kvnode"),
      ("Tools/kvctl/Access", "user|role|auth|grant|kvnode"),
      ("Tools/kvctl/Coordination", "lease|lock|elect|watch|put"),
      ("Tools/kvctl/Records", "get|put|del|incr|scan|resolve|import|export"),
      ("Tools/kvctl/Cluster", "members|moves|plan|repair|keyspace|health|kvnode"),
    ])
  func aFlagAndItsValueFitTheCommandsOfTheFolder(_ folder: String, _ commands: String) throws {
    let words = commands.split(separator: "|")
    let own = specs.filter {
      $0.name.split(separator: " ").prefix(2).contains(where: words.contains)
    }
    // Internal flags, and those of `swift build` and `etcdctl`.
    let unlisted: [Substring] = ["help", "version", "lock-watchdog", "traits"]
    let ofEtcdctl: [Substring] = ["limit", "keys-only"]
    let prose: [Substring] = ["and", "or", "is", "applies", "cannot", "requires"]
    let pattern = /[ '"(]--([a-z][a-z0-9-]*)(?:[ =]([a-z]+))?/
    for message in try messages(in: folder) {
      var flags = (own + specs.filter { message.contains($0.name) }).flatMap(\.flags)
      if message.contains("kvctl") { flags += Kvctl.commonFlags }
      for match in message.matches(of: pattern) where !unlisted.contains(match.1) {
        if message.contains("etcdctl"), ofEtcdctl.contains(match.1) { continue }
        let named = flags.filter { $0.name == match.1 }
        #expect(!named.isEmpty, "--\(match.1) in \(message)")
        guard let value = match.2.map(String.init), !prose.contains(value[...]) else { continue }
        var choices = specs.flatMap(\.flags).filter { $0.name == match.1 }.flatMap(\.choices)
        if match.1 == "op" { choices = Plan.Operation.allCases.map(\.name) }
        #expect(choices.isEmpty || choices.contains(value), "\(match.0) in \(message)")
      }
    }
  }

  @Test(.fullOnly) func everyRecommendedCommandRuns() throws {
    let quoted = /(?:'|: |"  )(kv(?:ctl|node|bench)(?: [a-z][a-z-]*){0,2})( [^'",;]*)?['",;]/
    let flag = /[ '"(]--([a-z][a-z-]*)/
    var lines: Set<String> = []
    for message in try messages() {
      for match in message.matches(of: quoted) {
        // A node or a benchmark must not start, and `--help` still checks the flags before it.
        lines.insert(match.1 + (match.1.hasPrefix("kvctl") ? "" : " --help"))
        for name in (match.2 ?? "").split(separator: " -- ").first?.matches(of: flag) ?? []
        where name.1 != "help" {
          lines.insert("\(match.1) --\(name.1)=1 --help")
        }
      }
    }
    #expect(lines.isSuperset(of: ["kvctl moves abort", "kvctl saga ls --stuck=1 --help"]))
    try NodeShell().run(
      """
      start data
      while read -r line; do
        # Other failures are expected, because the arguments are missing or arbitrary.
        timeout 60 $line </dev/null >out 2>&1 || [ $? -lt 10 ]
        if grep -E '^kv[a-z]*: unknown (command|flag)' out; then echo "in: $line"; failed=1; fi
      done <<END
      \(lines.sorted().joined(separator: "\n"))
      END
      [ -z "${failed:-}" ]
      """)
  }
}

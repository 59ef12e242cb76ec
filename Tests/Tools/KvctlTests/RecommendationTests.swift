import Foundation
import KVCommandLine
import TestSupport
import Testing

@testable import kvbench
@testable import kvctl
@testable import kvnode

/// Runs the commands and flags that the programs' messages and help texts recommend.
@Suite struct RecommendationTests {
  /// The string literals of the three programs and their libraries, with concatenations joined.
  private func messages() throws -> [Substring] {
    let root = Repository.url(of: "Sources").path
    let source = try TestProgram.bash(
      [
        "-c",
        #"""
        find . -name '*.swift' -not -path './Simulation/*' -not -path '*/Completion/*' \
          -not -path '*/Page/*' -print0 | xargs -0 grep -h '"' | grep -v '^ *//' |
          sed -zE 's/"\s*\+\s*"//g' | grep -E 'kv(ctl|node|bench) |--[a-z]'
        """#,
      ], environment: [:], in: root
    ).run().text
    return source.split(separator: "\n")
  }

  @Test func everyRecommendedCommandAndFlagExists() throws {
    let specs =
      Kvctl.commands.map(\.spec) + [Bench.spec, NodeFlags.run, ExportCommand.spec]
      + [RecoverCommand.spec]
    let quoted = /(?:'|: |"  )(kv(?:ctl|node|bench)(?: [a-z][a-z-]*){0,2})( [^'",;]*)?['",;]/
    let flag = /[ '"(]--([a-z][a-z-]*)/
    // `--lock-watchdog` is internal, and `--traits` is a flag of `swift build`.
    let unlisted: [Substring] = ["help", "version", "lock-watchdog", "traits"]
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
      for name in message.matches(of: flag).map(\.1) where !unlisted.contains(name) {
        let spec = specs.first { $0.flags.contains { $0.name == name } }
        lines.insert("\(spec?.name ?? "kvctl get") --\(name)=1 --help")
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

import Foundation
import KVCommandLine
import TestSupport
import Testing

@testable import kvctl

/// The bash completion script and the layout of the help.
@Suite(.ownProcess) struct CompletionTests {
  /// Completes the last word as bash would, which splits words at `=` and `:`.
  private func candidates(_ line: String) throws -> String {
    let words = line.replacing(/[=:]/) { " \($0.output) " }
      .split(separator: " ", omittingEmptySubsequences: false).map(String.init)
    let program = try TestProgram.path(of: "kvctl")
    let arguments: [String] =
      [
        "-c",
        #"""
        source <("$0" completion bash)
        compopt() { printf FILES; }
        COMP_LINE=$1 COMP_WORDS=("${@:2}") COMP_CWORD=$(($# - 2))
        _kvctl kvctl "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"
        printf %s "${COMPREPLY[*]}"
        """#, program, line,
      ] + words
    return try TestProgram("/bin/bash", arguments).run().text
  }

  @Test(arguments: [
    ("kvctl sa", "saga"), ("kvctl keyspace ", "create ls set drop"),
    ("kvctl help saga h", "history"),
    ("kvctl --endpoints a:1,b:2 -k get saga r", "run retry resolve"),
    ("kvctl get a --r", "--revision --raw --replicas"), ("kvctl get -o ", "simple json table"),
    ("kvctl get --output=j", "json"), ("kvctl cas --consistency ", "linearizable quorum"),
    ("kvctl keyspace create x --conflict ", "lww siblings counter set"),
    ("kvctl set r", "remove"), ("kvctl completion z", "zsh"),
    ("kvctl saga run ", "FILES"), ("kvctl saga run --id x ", "FILES"), ("kvctl saga run f ", ""),
    ("kvctl get --session ", "FILES"), ("kvctl put a < ", "FILES"), ("kvctl get -- --r", ""),
    ("kvctl grant shop r", "read readwrite"), ("kvctl user add a --role ", "admin monitor"),
    ("kvctl get --context --r", "--revision --raw --replicas"), ("kvctl put --context --t", ""),
  ])
  func bashCompletes(_ line: String, _ expected: String) throws {
    #expect(try candidates(line) == expected)
  }

  @Test func everyHelpTextFitsEightyColumns() {
    var texts = [Overview.text]
    for command in Kvctl.commands {
      texts.append(command.spec.help(environmentPrefix: Kvctl.environmentPrefix))
      texts.append(Overview.text(ofGroup: [String(command.name.prefix { $0 != " " })]) ?? "")
    }
    #expect(texts.flatMap { $0.split(separator: "\n") }.filter { $0.count > 80 } == [])
    for topic in Kvctl.topics {
      #expect(Overview.text.contains("\n\(topic.title):\n  \(topic.commands[0].name) "))
    }
  }
}

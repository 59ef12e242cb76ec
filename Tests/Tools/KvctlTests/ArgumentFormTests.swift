import Foundation
import TestSupport
import Testing

@testable import Loopback

/// Runs the programs through a shell, because only a shell can pass arguments that are not UTF-8.
@Suite(.ownProcess, .timeLimit(.minutes(1))) struct ArgumentFormTests {
  /// Returns the standard output and standard error of `script`.
  private func run(_ script: String) async throws -> String {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let environment = ["KVCTL_ENDPOINTS": server.endpoint, "KVBENCH_ENDPOINTS": server.endpoint]
    let shell = try TestProgram.bash(["-c", script], environment: environment)
    return try await shell.runOnOwnThread().text
  }

  @Test func keysAndValuesKeepTheirBytes() async throws {
    let latin =
      #"kvctl put $'M\xf6' $'\xff'; kvctl get --hex 4df6; kvctl get $'M\xfc' 2>&-; echo $?"#
    #expect(try await run(latin) == "OK\nff\n3\n")
    let decomposed = #"kvctl put $'e\xcc\x81' $'e\xcc\x81'; kvctl get --hex 65cc81"#
    #expect(try await run(decomposed) == "OK\n65cc81\n")
  }

  @Test func otherInvalidUTF8IsAUsageError() async throws {
    for script in [#"kvctl get a -k $'\xf6'"#, #"KVCTL_KEYSPACE=$'\xf6' kvctl get a"#] {
      let output = try await run(script + "; echo $?")
      #expect(output.contains(#"'\xf6'"#) && output.hasSuffix("not valid UTF-8\n2\n"), "\(output)")
    }
  }

  @Test func attachedValuesMayPrecedeTheCommand() async throws {
    let output = try await run("kvctl -kcarts put a tea >/dev/null; kvctl -ojson get a -kcarts")
    #expect(output.hasPrefix("{") && output.contains("tea"), "\(output)")
  }

  @Test func aListThatTheShellHasSplitIsJoined() async throws {
    let output = try await run(
      """
      e=$KVCTL_ENDPOINTS; unset KVCTL_ENDPOINTS KVBENCH_ENDPOINTS
      kvctl --endpoints $e, $e put user:42 tea
      kvctl --endpoints=$e , $e, $e get user:42
      kvbench --endpoints $e, db:0 2>&1 | grep -o "endpoint 'db:0'"
      """)
    #expect(output == "OK\ntea\nendpoint 'db:0'\n")
  }

  @Test func aKeyAfterATrailingCommaIsAmbiguous() async throws {
    let output = try await run("kvctl put --endpoints $KVCTL_ENDPOINTS, a:1 tea; echo $?")
    #expect(output.contains("last comma of --endpoints") && output.hasSuffix("\n2\n"))
  }

  /// The limit on CPU time does not depend on the machine's load.
  @Test(arguments: [(16_384, "3\n"), (16_385, "(limit 16384); split it into several calls\n2\n")])
  func manyKeysTakeLittleTime(count: Int, end: String) async throws {
    let output = try await run("ulimit -t 3; kvctl get k{1..\(count)} 2>&1 >/dev/null; echo $?")
    #expect(output.hasSuffix(end), "\(output.suffix(200))")
  }

  @Test func oneConfigFileServesAllCommands() async throws {
    func explain(_ line: String) async throws -> String {
      try await run("kvctl explain consistency ONE --config <(echo '\(line)') >/dev/null; echo $?")
    }
    #expect(try await explain("keyspace = carts") == "0\n")
    #expect(try await explain("keyspce = carts").hasSuffix("did you mean keyspace?\n2\n"))
    #expect(try await explain("ttl = 1s").hasSuffix("pass --ttl as a flag\n2\n"))
  }

  @Test(arguments: [
    ("kvctl put a b -kcarts --ttl 500us", "at least 1ms"),
    ("kvctl put a b -kcarts --ttl 9999w", "at most 11574d"),
    ("kvctl get a --max-age 2d", "at most 1d"), ("kvctl get a --timeout 1ns", "at least 1us"),
    ("kvctl get a --after 18446744073709551616", "to 18446744073709551615"),
    ("kvctl members drain 70000", "1 to 65535"), ("kvbench --value-size 2MiB", "to 1.0 MiB"),
    ("kvbench --op mixed --consistency one", "use --mode ap"),
  ])
  func aValueOutOfRangeIsRefusedWithTheRange(_ command: String, _ range: String) async throws {
    let output = try await run(command + "; echo $?")
    #expect(output.contains(range) && output.hasSuffix("\n2\n"), "\(output)")
  }

  @Test func moreConnectionsThanClientsAreReducedWithAWarning() async throws {
    let output = try await run(
      "kvbench -k default --rate 100 --seconds 100ms --warmup 0 --clients 1 --conns 2")
    #expect(output.contains("ops_per_s"), "\(output)")
    #expect(output.contains("using --conns 1"))
  }
}

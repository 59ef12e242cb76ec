import Foundation
import KVBase
import KVCommandLine
import RealCluster
import TestSupport
import Testing

@testable import KVClientCore

/// `kvctl` in shell scripts, against a real node.
@Suite(.ownProcess) struct KvctlScriptTests {
  private let nodes: RealNodes

  init() throws {
    nodes = try RealNodes(1...1)
    try nodes.startAll()
    _ = try run(
      "kvctl keyspace create lww --mode ap; kvctl keyspace create sib --mode ap --conflict siblings"
    )
  }

  /// Runs `script` in the scratch folder, and returns its standard output. `terminal COMMAND` runs
  /// a command on a pseudo-terminal.
  private func run(_ script: String) throws -> String {
    let prelude = #"terminal() { script -qec "$1" /dev/null | sed 's/\r$//'; }; "#
    let environment = [
      "KVCTL_ENDPOINTS": nodes.address(1), "KVCTL_TIMEOUT": "1m",
      "EXAMPLES": Repository.url(of: "examples").path,
    ]
    let shell = try TestProgram.bash(
      ["-c", prelude + script], environment: environment, in: nodes.folder)
    return try shell.run(errors: .inherited).text
  }

  @Test func parallelCommandsKeepEachOthersWritesInASessionFile() throws {
    let files = try run(
      "mkdir s; seq 32 | xargs -P 32 -I N kvctl put N v -k lww --session s/token >log; ls -A s")
    #expect(files == "token\n")
    let token = try #require(Encodings.bytes(base64: try run(#"tr -d '\n' <s/token"#)))
    let session = try SessionMemory(decoding: Bytes(token))
    #expect((1...32).filter { session.seen(Bytes("\($0)"), in: "lww", nil) == nil } == [])
  }

  @Test func controlCharactersAreEscapedOnTerminalsAndInTablesButNotInPipes() throws {
    _ = try run(
      #"echo '{"key":"k\u001b[1m\nx","value":"v\u009b\ny"}' | kvctl import -; "#
        + #"printf 'a\033\n\377' | kvctl put b"#)
    #expect(try run("kvctl scan k") == "k\u{1B}[1m\nx\tv\u{9B}\ny\n")
    #expect(try run("terminal 'kvctl scan k'") == #"k\x1b[1m\nx\#tv\u{9b}\ny\#n"#)
    #expect(try run("kvctl scan k -o table").contains(/k\\x1b\[1m\\nx +\d+  v\\u\{9b\}\\ny\n/))
    #expect(try run("kvctl scan k -o json").unicodeScalars.contains("\u{9B}"))
    for command in ["scan k -o json", "export --prefix k"] {
      #expect(try run("terminal 'kvctl \(command)'").contains(#""value":"v\u009b\ny""#))
    }
    #expect(try run("terminal 'kvctl get b'") == "a\\x1b\n\\xff\n")
    #expect(try run("kvctl get b --raw -o json | od -An -tx1") == " 61 1b 0a ff\n")
    #expect(try run(#"kvctl get $'\e\n' 2>&1"#) == #"kvctl: key '\x1b\n' not found\#n"#)
    _ = try run("kvctl put account/a 0; kvctl put account/b 0")
    let report = try run(
      #"kvctl saga run "$EXAMPLES/sagas/transfer.json" from=a to=b amount=0 --id $'\e\nx' 2>&1"#)
    #expect(report.hasPrefix(#"saga \x1b\nx"#) && report.hasSuffix(#"\x1b\nx completed\#n"#))
  }

  @Test(.fullOnly, arguments: ["default", "lww", "sib"])
  func keysAreCountedAndDeletedByPrefix(_ keyspace: String) throws {
    let output = try run(
      """
      export KVCTL_KEYSPACE=\(keyspace)
      printf '{"key":"%s","value":"v"}\\n' p/{1..1100} p p0 | kvctl import -
      kvctl put p/1 sibling; kvctl scan p/ --count; kvctl del --prefix p/ --session token
      kvctl scan --count -o json; kvctl del --prefix ''; echo $?; kvctl del --prefix p p0; echo $?
      kvctl del --prefix '' --yes -o json; kvctl scan --count
      """)
    #expect(
      output.split(separator: "\n") == [
        "OK", "1100", "1100", #"{"count":2}"#, "2", "2", #"{"deleted":2,"complete":true}"#, "0",
      ])
  }

  @Test func aPrefixKeepsItsBytes() throws {
    let output = try run(
      #"""
      for key in $'\xf6a' $'\xfca' $'\xef\xbf\xbda' $'\xffa'; do kvctl put "$key" v; done >log
      kvctl scan $'\xf6' --count; kvctl scan --from $'\xf7' --count
      kvctl del --prefix $'\xf6'; kvctl del --prefix $'\xff'; kvctl scan --keys-only --hex
      """#)
    #expect(output == "1\n2\n1\n1\nefbfbd61\nfc61\n")
  }

  @Test func aFailedDeletionByPrefixReportsItsProgress() throws {
    let output = try run(
      """
      for key in p1 p2 p3; do kvctl put $key v; done >log
      id=$(echo '{"name":"n","steps":[
        {"name":"hold","lock":true,"put":{"keyspace":"default","key":"p2","value":"w"}},
        {"name":"wait","retry":{"times":100,"pause_ms":10000},
         "add":{"keyspace":"default","key":"n","delta":-1,"minimum":0}}]}' | kvctl saga start -)
      for _ in {1..600}; do kvctl saga history $id | grep -q done && break; sleep 0.1; done
      kvctl del --prefix p -o json --timeout 5s 2>&1; echo $?
      """)
    #expect(output.hasPrefix(#"{"deleted":2,"complete":false}"#), "\(output)")
    #expect(output.contains("cannot delete 'p2': "), "\(output)")
    #expect(output.contains("stopped after 2 confirmed deletes") && output.hasSuffix("\n4\n"))
  }

  @Test func metaShowsTheExpiryOfEachValue() throws {
    _ = try run(
      "kvctl put a 1 -k lww --ttl 1h; kvctl put a 1 -k sib --ttl 1h; kvctl put a 2 -k sib")
    for words in ["a -k lww", "a b -k lww", "a -k sib"] {
      let text = try run("kvctl get \(words) --meta 2>&1")
      #expect(text.matches(of: /expires 2\d{3}-\d\d-\d\dT[\d:]{8}Z \(in/).count == 1, "\(text)")
      #expect(try run("kvctl get \(words) --meta -o json").ranges(of: "expires_at_ms").count == 1)
      #expect(try !run("kvctl get \(words) -o json").contains("expires"))
    }
    #expect(try run("kvctl get a -k sib --raw; echo $?") == "4\n")
  }

  @Test func aFailedCompareAndSetShowsTheValue() throws {
    let absent = try run("kvctl cas a x y -o json; echo $?; kvctl put a open >log")
    #expect(absent.hasSuffix(#""found_version":0,"found_value":null}\#n4\#n"#))
    #expect(try run("kvctl cas a x y 2>&1; echo $?").hasSuffix("its value is 'open'\n4\n"))
    #expect(try run("kvctl cas a y --if-absent -o json").contains(#""found_value":"open""#))
  }

  @Test func aLoneDashIsNotStored() throws {
    let output = try run("echo data | kvctl put blob - 2>&1; echo $?")
    #expect(output.contains("omit it to read standard input") && output.hasSuffix("\n2\n"))
    #expect(try run("kvctl put blob -- -; kvctl get blob") == "OK\n-\n")
  }

  @Test func sagaFilesAreDecodedOrRefused() throws {
    let text =
      #"{"name":"n",\#n"steps":[{"name":"s","add":"#
      + #"{"keyspace":"default","key":"Möller","delta":1}}]}\#n"#
    let marked = "\u{FEFF}" + text.replacing("\n", with: "\r\n")
    let file = URL(filePath: nodes.folder + "/saga.json")
    for encoding in [String.Encoding.utf8, .utf16LittleEndian, .utf16BigEndian] {
      try #require(marked.data(using: encoding)).write(to: file)
      #expect(try run("kvctl saga run saga.json").hasSuffix(" completed\n"))
    }
    try #require(text.data(using: .isoLatin1)).write(to: file)
    let refusal = try run("kvctl saga run saga.json 2>&1; echo $?")
    #expect(refusal.contains("UTF-8") && refusal.hasSuffix("\n2\n"))
    #expect(try run("kvctl scan") == "Möller\t3\n")
  }

  @Test func invalidSagaArgumentsAreNamed() throws {
    let transfer = #"kvctl saga run "$EXAMPLES/sagas/transfer.json" from=a to=b"#
    #expect(try run(transfer + " amount=-30 2>&1; echo $?").hasSuffix("must be at least 0\n2\n"))
    #expect(try run(transfer + " amount=1 --id '' 2>&1").contains("invalid saga ID"))
    let empty = try run(transfer.replacing("to=b", with: "to=") + " amount=1 2>&1; echo $?")
    #expect(empty.contains("input 'to' is empty") && empty.hasSuffix("\n2\n"), "\(empty)")
    let large = try run(
      """
      echo '{"name":"n","inputs":["v"],"steps":[{"name":"s","put":
        {"keyspace":"default","key":"k","value":"${v}${v}${v}"}}]}' |
        kvctl saga run - v="$(printf %060000d 0)" 2>&1
      """)
    #expect(large.contains("saga too large"), "\(large)")
    #expect(try run("kvctl scan --count") == "0\n")
  }
}

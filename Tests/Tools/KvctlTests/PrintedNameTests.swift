import KVText
import TestSupport
import Testing

/// Names in messages neither break a suggested command nor add a line.
@Suite(.ownProcess) struct PrintedNameTests {
  @Test func aShellReadsEachWordBack() throws {
    let texts = ["", "a", "a  b;c", "$HOME `a` \\ '\"", "a!b", "~", "\"\u{301}*", "a\n\u{202E}é"]
    let words: [[UInt8]] = texts.map { Array($0.utf8) } + [[0xF6, 0x31]]
    for word in words {
      let quoted = Shell.word(word)
      #expect(quoted.escaped == quoted)
      let script = "set -H -o history\nprintf '[%s]' \(quoted) | od -An -v -tu1"
      let output = try TestProgram.bash(["-c", script], environment: [:]).run().text
      let read = output.split(whereSeparator: \.isWhitespace).compactMap { UInt8($0) }
      #expect(read == [91] + word + [93], "\(quoted)")
    }
  }

  @Test func aNameWithADashIsNotTakenForAFlag() {
    #expect(Shell.command("kvctl get", ["a"], flags: ["--hex"]) == "kvctl get a --hex")
    #expect(Shell.command("kvctl get", ["-a"], flags: ["--hex"]) == "kvctl get --hex -- -a")
    #expect(Shell.flag("id", "a") == "--id a" && Shell.flag("id", "--hex") == "--id=--hex")
  }

  @Test func theCommandsForAStuckSagaWorkAsPrinted() throws {
    try NodeShell().run(
      #"""
      start data
      echo '{"name":"n","keyspace":"default","steps":[{"name":"a","put":{"key":"k","value":"text"}},
        {"name":"p","pivot":true,"add":{"key":"p","delta":1}},
        {"name":"b","add":{"key":"k","delta":1}}]}' >s.json
      for id in 'a b; echo >marker' --help $'two\nlines'; do
        exits 9 kvctl saga run s.json --id="$id"
        eval "$(sed -n 's/  end the saga.*//p' out)"
        exits 9 kvctl saga watch -- "$id"; saw resolved
      done
      [ ! -e marker ]
      """#)
  }

  @Test func aZoneStaysOnItsLine() throws {
    try NodeShell().run(
      #"""
      start data --zone $'east\nEXTRA'
      kvctl health --wait 1m
      has 'east\nEXTRA' kvctl status
      [ "$(grep -c ^EXTRA out)" = 0 ]
      """#)
  }
}

import KVBase
import KVClient
import KVClientCore
import KVLoop
import Testing

@testable import KVCommandLine

@Suite struct ValueFormTests {
  @Test func durationsAreParsed() {
    let seconds: [String: Double] = [
      "7d": 604_800, "1w": 604_800, "1h30m": 5400, "5min": 300, "2 s": 2, " 10S ": 10, ".5": 0.5,
      "1.5 hours": 5400, "3 d 4 h": 273_600, "1m0.25s": 60.25, "0": 0, "5.": 5,
    ]
    for (text, value) in seconds { #expect(Measure.duration(text) == .seconds(value), "\(text)") }
    #expect(Measure.duration("0.30000000000000004441s") == .milliseconds(300))
    let huge = String(repeating: "9", count: 38)
    for text in ["1h30", "30m1h", "1m1m", "1M", "1,5s", "1.2.3s", ".", "0.1ns", "1 2", huge + "w"] {
      #expect(Measure.duration(text) == nil, "\(text)")
    }
  }

  @Test func sizesAreParsed() {
    let sizes = [
      "1.5GiB": 3 << 29, "64Mi": 64 << 20, "64 MiB": 64 << 20, "64m": 64 << 20, "0": 0,
      "1TB": 1_000_000_000_000, "1.1kb": 1100, "9223372036854775807": Int.max,
    ]
    for (text, value) in sizes { #expect(Measure.bytes(text) == value, "\(text)") }
    for text in ["", "1.000", "1,5G", "0.0001KiB", "-1", "1G1M", "1XB", "9223372036854775808"] {
      #expect(Measure.bytes(text) == nil, "\(text)")
    }
  }

  @Test func printedValuesCanBeReadBack() {
    for milliseconds: UInt64 in [340, 12_000, 200_000, 18_600_000, 273_600_000] {
      let duration = Duration.milliseconds(milliseconds)
      #expect(Measure.duration(Measure.show(milliseconds: milliseconds)) == duration)
      #expect(Measure.duration(Measure.short(milliseconds: milliseconds)) == duration)
    }
    #expect(Measure.duration("\(TimeAmount.microseconds(250))") == .microseconds(250))
    for bytes: UInt64 in [512, 1536, 7 << 19, 200 << 30, 2 << 40] {
      #expect(Measure.bytes(Measure.show(bytes: bytes)) == Int(bytes))
      #expect(Measure.bytes(Measure.short(bytes: bytes)) == Int(bytes))
    }
  }

  @Test func endpointsAreParsed() throws {
    #expect(try Endpoint(validating: " db:7401\r") == Endpoint(address: "db:7401"))
    #expect(
      try Endpoint(validating: "2 = [::1]:9") == Endpoint(node: NodeID(2), address: "[::1]:9"))
    #expect(try Endpoint(validating: "n2=n2:9") == Endpoint(node: NodeID(2), address: "n2:9"))
    let reasons = [
      "http://db:7401": "URL", "db:0": "port 0", "db:70000": "1 to 65535", "[::1]": "no port",
      "::1:7401": "brackets", "[db:7401": "bracket", "a:1 b:2": "space", "0=db:1": "ID from 1",
      "1=2=db:1": "'='", "[]:1": "no host",
    ]
    for (text, reason) in reasons {
      let error = #expect(throws: AddressError.self) { try Endpoint(validating: text) }
      #expect(error?.description.contains(reason) == true, "\(text)")
    }
  }

  private let spec = CommandSpec(
    "tool", "", examples: [],
    positionals: [Positional("KEY", optional: true, ""), Positional("NAME", optional: true, "")],
    flags: [
      Flag("keyspace", short: "k", value: "NAME", ""), Flag("from", value: "KEY", ""),
      Flag("hex", short: "x", ""),
    ])

  private func refusal(_ arguments: [String]) -> String {
    #expect(throws: UsageError.self) { try spec.parse(arguments) }?.description ?? ""
  }

  @Test func shortFlagsTakeAttachedValues() throws {
    for (argument, value) in ["-kcarts": "carts", "-k=carts": "carts", "-ka=b": "a=b"] {
      #expect(try spec.parse([argument]).flags == ["keyspace": [value]])
    }
    #expect(refusal(["-keyspace", "carts"]).contains("did you mean --keyspace?"))
    #expect(refusal(["-xyz"]).contains("unknown flag -xyz"))
  }

  @Test func aFlagIsNotTakenAsAMissingValue() throws {
    #expect(refusal(["--keyspace", "--hex"]).hasPrefix("--keyspace needs a value"))
    #expect(try spec.parse(["--from", "--hex"]).flags == ["from": ["--hex"]])
  }

  @Test func choicesIgnoreCase() throws {
    let settings = Settings(spec, try spec.parse(["-k", "Read-Index"]))
    #expect(try settings.choice("keyspace", [("lease", 1), ("read-index", 2)]) == 2)
  }

  @Test func onlyKeysAndValuesMayBeInvalidUTF8() throws {
    for bytes: [UInt8] in [[0x4D, 0xF6], [0xCC, 0x81, 0xFF], [0xEF, 0x9F, 0xB6, 0xE2, 0x82]] {
      let text = RawText.text(bytes)
      let parsed = try spec.parse([text, "--from=" + text])
      #expect(parsed.positionals.map(RawText.bytes) == [bytes])
      #expect(parsed.flags["from"]?.map(RawText.bytes) == [bytes])
    }
    let latin = RawText.text([0x4D, 0xF6])
    #expect(
      refusal(["-k", latin]) == #"invalid value 'M\xf6' for --keyspace: it is not valid UTF-8"#)
    #expect(refusal(["key", latin]).contains("for NAME: it is not valid UTF-8"))
  }

  @Test func errorMessagesEscapeControlCharactersAndKeepTheirLines() {
    let text = Console.errorText("tool", "a\u{1B}[2J\r" + RawText.text([0xF6]) + "\n  b")
    #expect(text == "tool: a\\x1b[2J\\r\\xf6\n  b")
    #expect(Console.wrapped(text) == text)
    #expect(refusal(["--a\nb"]).contains(#"--a\nb"#))
  }
}

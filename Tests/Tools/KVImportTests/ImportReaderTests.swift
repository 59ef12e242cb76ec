import KVBase
import Testing

@testable import KVImport

/// The formats that `kvctl import` reads.
@Suite struct ImportReaderTests {
  private struct Reading: Equatable {
    /// `key=value`, or the place and the problem of an invalid record.
    var records: [String] = []
    var warnings = ""
    var error = ""

    var messages: String { (records + [warnings, error]).joined(separator: "\n") }
  }

  private func read(
    _ bytes: [UInt8], chunk: Int, _ path: String, _ format: ImportFormat?, _ header: Bool?,
    allowsLoss: Bool = false
  ) -> Reading {
    var rest = bytes[...]
    let input = ImportInput {
      defer { rest = rest.dropFirst(chunk) }
      return rest.isEmpty ? nil : Array(rest.prefix(chunk))
    }
    var reading = Reading()
    do {
      var reader = try ImportReader(input, path: path, format: format, hasHeader: header)
      reader.allowsLoss = allowsLoss
      while let record = try reader.next() {
        switch record.content {
        case .success(let line):
          reading.records.append("\(line.key.text ?? "?")=\(line.value.text ?? "?")")
        case .failure(let error): reading.records.append("\(record.place): \(error)")
        }
      }
      reading.warnings = reader.warnings.joined(separator: "\n")
    } catch {
      reading.error = "\(error)"
    }
    return reading
  }

  /// Reads `text` in one piece and byte by byte, which must give the same result.
  private func read(
    _ text: String, _ path: String = "-", format: ImportFormat? = nil, header: Bool? = nil,
    allowsLoss: Bool = false
  ) -> Reading {
    let whole = read(Array(text.utf8), chunk: .max, path, format, header, allowsLoss: allowsLoss)
    #expect(read(Array(text.utf8), chunk: 1, path, format, header, allowsLoss: allowsLoss) == whole)
    return whole
  }

  @Test func powerShellOutput() {
    for type in ["System.Management.Automation.PSCustomObject", "Pair`2[[A, B],[C, D]]"] {
      #expect(read("#TYPE \(type)\r\n\"Key\",\"Value\"\r\na,1") == Reading(records: ["a=1"]))
    }
    #expect(read("#TYPE a,1\nb,2", "t.csv", header: false).records == ["#TYPE a=1", "b=2"])
    #expect(read(#"[{"Key":"a","Value":"1","Name":"a"}]"#) == Reading(records: ["a=1"]))
    #expect(read(#"[{"Key":"a","Value":"1"}]"#) == Reading(records: ["a=1"]))
    #expect(read(#"[{"Key":"a","Flags":0,"Value":"MQ=="}]"#).records[0].contains("lowercase"))
    #expect(read("\(Self.a)\n{\0\"\0k\0").records[1].contains("UTF-16"))
    let surrogate = read(#"{"key":"a","value":"\ud800"}"#)
    #expect(surrogate.records[0].contains("surrogate") && surrogate.warnings.isEmpty)
  }

  private static let a = #"{"key":"a","value":"1"}"#
  private static let b = #"{"key":"b","value":"2"}"#
  private static let pem = "-----BEGIN KEY-----\r\nYWJj\r\nYQ==\r\n-----END KEY-----"
  private static let etcd = #"{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1"#

  @Test(arguments: [
    "\(a)\n\(b)\n", "\r\n\(a)\r\n \r\n\(b)", "[\(a),\(b)]", "[\n \(a) ,\n \(b),\n]\n",
    "[\(a)]\n[]\n[\(b)]", "{\n \"key\": \"a\",\n \"value\": \"1\"\n}\n\(b)", "key,value\na,1\nb,2",
    "Value;KEY\r\n1;a\r\n;\r\n\r\n2;b\r\n", "key\tvalue\ra\t1\rb\t2\r",
    "sep=|\nkey|value\na|1\nb|2",
    "key, value\na, 1\nb , \"2\"\n", "\"key\",\"value\",\n\"a\",\"1\",\nb,2,\n",
    "\"key\", \"value\"\n\"a\", \"1\"\n\"b\", \"2\"\n", "key,value\na,1,\nb,2,,\n",
    " key , value ,\na, 1,\nb, 2\n", "\(a)\r\(b)\r", "key,value,value_base64\na,MQ==,TRUE\nb,2,\n",
    #"{"key":"YQ==","value":"MQ==","base64":true,"written_at_ms":5}"# + "\n\(b)",
    #"{"key":"a","value":1}"# + "\n\(b)",
  ])
  func everyFormGivesTheSameRecords(_ text: String) {
    #expect(read(text) == Reading(records: ["a=1", "b=2"]))
  }

  @Test(arguments: [
    ("a=1\nb=2", "-", "env"), ("a=1 # c\rb=`2`\r", "s.txt", "env"),
    ("# c\r\n\r\nexport a = '1' # d\r\nb=\"2\"\r\n", "-", "env"),
    ("# columns: a,key,value\na=1\nb=2", ".env.local", "env"),
    (#"{"a":"1","b":2}"#, "s.json", "object"),
    ("{\r\n \"a\": 1,\r\n \"b\": \"2\"\r\n}\r\n", "s", "object"),
  ])
  func detectedSettingsGetANote(_ text: String, _ path: String, _ format: String) {
    let note = "read the input as the format \(format)"
    #expect(read(text, path) == Reading(records: ["a=1", "b=2"], warnings: note))
  }

  @Test(arguments: [
    (#"{"error":"denied","code":7}"#, "-", "object"), (#"{"a":1}"#, "/dev/fd/63", "object"),
    (#"{"KEY":"a","VALUE":"1"}"#, "s.json", "object"), (#"{"kvs":"x","port":2}"#, "s", "object"),
    (#"{"header":"X-Auth"}"#, "s", "object"), ("YQ==,1", "s.txt", "env"), ("YWI=\t1", "-", "env"),
    ("a=1\nno value", "-", "env"), ("a=\(pem)", "s.txt", "env"),
  ])
  func doubtfulSettingsNeedTheFormat(_ text: String, _ path: String, _ format: String) {
    let reading = read(text, path)
    #expect(reading.records.allSatisfy { $0.hasPrefix("line ") })
    #expect(reading.messages.contains("--format \(format)"))
    #expect(!reading.records.isEmpty || !reading.error.isEmpty)
  }

  @Test func anEnvFileIsATableOnlyIfItsRowsFit() {
    #expect(read("C=id,key,value\na=1", "a.env").records == ["C=id,key,value", "a=1"])
    #expect(read("C=id,key,value", ".envrc").records == ["C=id,key,value"])
    for text in ["C=id,key,value\nD=x,a,1", "key,value\na,1\nb"] {
      let reading = read(text, "a.env", allowsLoss: true)
      #expect(reading.records.first == "a=1" && reading.warnings.contains("--format env"))
    }
  }

  @Test func stringsMayContainBracketsAndQuotes() {
    #expect(read(#"[{"key":"]}\"","value":"\\"},\#(Self.b)]"#).records == [#"]}"=\"#, "b=2"])
    let table = "key,value\n\"a,\"\"x\"\"\",\"1\r\n2\"\nb,{\"c\":1}\nc\n"
    let records = read(table).records
    #expect(records.dropLast() == ["a,\"x\"=1\r\n2", "b={\"c\":1}"])
    #expect(records.last?.hasPrefix("line 5: expected 2 columns, found 1") == true)
  }

  @Test func contentDecidesBeforeTheExtension() {
    #expect(read(Self.a, "export.csv").records == ["a=1"])
    #expect(read("# note\n\(Self.a)").records.last == "a=1")
    #expect(read("{\"key\":\"x\",\n\(Self.a)").records.last == "a=1")
    let record = #"{"header":{},"kvs":[],"key":"a","value":"1"}"#
    #expect(read(record, allowsLoss: true).records == ["a=1"])
    #expect(read("a,1\n").warnings.contains("--format csv"))
  }

  @Test func etcdResponses() {
    let records = #"[\#(Self.etcd),"value":"MQ==","lease":0},{"key":"Yg==","version":1}]"#
    let reading = read(#"{"header":{"revision":4},"kvs":\#(records),"more":false,"count":2}"#)
    #expect(reading.records == ["a=1", "b="] && reading.error.isEmpty)
    #expect(read("{\n \"count\": 2,\n \"kvs\": \(records)\n}").records == ["a=1", "b="])
    #expect(read(records).records == ["a=1", "b="])
    let empty = read(#"{"header":{"revision":1}}"#)
    #expect(empty.records.isEmpty && empty.error.isEmpty)
    #expect(read(#"[\#(Self.etcd)},{"key":"Yg==","value":"Mg=="}]"#).records == ["a=", "b=2"])
  }

  @Test func aPartialEtcdResponseIsAnError() {
    let text = #"{"header":{},"kvs":[\#(Self.etcd),"value":"MQ=="}],"more":true,"count":9}"#
    #expect(read(text).error.contains("--limit") && read(text, allowsLoss: true).error.isEmpty)
  }

  @Test(arguments: [
    ("[\(etcd)}]", "--keys-only", ["a="]),
    (#"[\#(etcd),"value":"MQ==","lease":7}]"#, "never expire", ["a=1"]),
    (#"[{"key":"a","flags":3,"value":"MQ=="}]"#, "\"flags\"", ["a=1"]),
    (#"[{"key":"a","flags":0,"value":"MQ==","namespace":"n"}]"#, "\"namespace\"", ["a=1"]),
    (#"[{"Key":"a","Flags":3,"Value":"MQ==","ModifyIndex":5}]"#, "\"Flags\"", ["a=1"]),
    (#"{"key":"a","value":"1","ttl":60}"#, "expires_at_ms", ["a=1"]),
    (#"{"key":"a","value":"1","\u001b":1}"#, #""\x1b""#, ["a=1"]),
    ("key,note,value\na,x,1", "\"note\"", ["a=1"]), ("a=${B}", "single quotes", ["a=${B}"]),
    ("a=\"$(pwd)\"", "single quotes", ["a=$(pwd)"]), (#"a="\\$B""#, "single quotes", [#"a=\$B"#]),
    (#"{"key":"a","deleted":true}"#, "kvctl del", []),
  ])
  func aRecordWithALossNeedsTheFlag(text: String, cause: String, accepted: [String]) {
    let records = read(text).records
    #expect(records.count == 1 && records[0].hasPrefix("line "))
    #expect(records.allSatisfy { $0.contains(cause) && $0.contains("--allow-loss") })
    #expect(read(text, allowsLoss: true).records == accepted)
  }

  @Test(arguments: [
    (#"{"key":"a","flags":0,"value":"MQ=="}"#, "--format consul"),
    (#"{"key":"a","value":"1","expires_at_ms":1900000000}"#, "seconds"),
  ])
  func noFlagAcceptsAMisreadRecord(text: String, cause: String) {
    let records = read(text, allowsLoss: true).records
    #expect(records.count == 1 && records[0].contains(cause))
  }

  @Test func emptyFieldsAndLiteralDollarSignsLoseNothing() {
    #expect(read(#"{"key":"a","value":"1","ttl":null,"note":""}"#) == Reading(records: ["a=1"]))
    #expect(read("a='${B}'\nb=\"\\$B\"\nc=$5").records == ["a=${B}", "b=$B", "c=$5"])
  }

  @Test func consulExports() {
    let text = "[\n\t{\n\t\t\"key\": \"a\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"MQ==\"\n\t}\n]\n"
    #expect(read(text).records == ["a=1"])
    #expect(read(text, format: .json, allowsLoss: true).records[0].contains("--format consul"))
  }

  @Test func consulResponses() {
    let rest = #""LockIndex":0,"Flags":0,"CreateIndex":5,"ModifyIndex":5}"#
    let reading = read(#"[{"Key":"a","Value":"MQ==",\#(rest),{"Key":"b/","Value":null,\#(rest)]"#)
    #expect(reading.records == ["a=1", "b/="] && !reading.warnings.contains("warning"))
  }

  @Test(arguments: [
    (#"{"a":1.10,"b":123456789012345678901,"c":true}"#, "a=1.10|b=123456789012345678901|c=true"),
    (#"{"a": {"x y": [1, "\" "]}}"#, #"a={"x y":[1,"\" "]}"#),
    ("a=\"1\r\n2\\n\\\"\\d\"\nb='\\n #'\nc=#f=\nd= # e", "a=1\n2\n\"\\d|b=\\n #|c=#f=|d="),
    ("a=1\nb=id,key,value", "a=1|b=id,key,value"), ("a=`x # 'y\n\\n` # c", "a=x # 'y\n\\n"),
  ])
  func valuesKeepTheirText(_ text: String, _ expected: String) {
    #expect(read(text, "settings").records.joined(separator: "|") == expected)
  }

  @Test func envProblemsAreReported() {
    let records = read("a=1\rno value\rb='1'2\rd=\(Self.pem)\rc=2", "a.env").records
    #expect(records.map { $0.prefix(6) } == ["a=1", "line 2", "line 3", "line 4", "c=2"])
    #expect(read("a=1\nb=\"2\nc=3", "a.env").error.contains("starts on line 2"))
  }

  @Test func recordsAreNotMistakenForTheNewerFormats() {
    let long = #"{"note":"\#(String(repeating: "x", count: 70_000))","key":"a","value":"1"}"#
    for text in ["x=y\n\(Self.a)", "{\"x\":1}\n\(Self.a)", long] {
      let reading = read(Array(text.utf8), chunk: 999, "a.env", nil, nil, allowsLoss: true)
      #expect(reading.records.last == "a=1")
    }
    #expect(read("sep=;\na;1", "a.env").error.contains("--header"))
    for (text, path) in [
      (#"{"name":"a","value":"1"}"#, "s"), (#"{"items":[\#(Self.a)]}"#, "s.jsonl"),
      (#"{"a":1}"#, "in.json.failed"), ("a=1", "in.jsonl"),
    ] {
      #expect(read(text, path).records.map { $0.prefix(6) } == ["line 1"], "\(text)")
    }
    #expect(read(Self.a, format: .object).records == ["key=a", "value=1"])
    let explicit = read(#"{"a":1}"#, "s.json", format: .json)
    #expect(explicit.records[0].hasPrefix("line 1") && explicit.warnings.contains("format object"))
  }

  /// `jq` may have decoded the text of such lines, so only `--format` decodes it.
  @Test(arguments: [
    (etcd + #","value":"MQ=="}"#, ImportFormat.etcd, "\"mod_revision\""),
    (#"{"key":"a","flags":0,"value":"MQ=="}"#, .consul, "\"flags\""),
  ])
  func foreignLinesNameTheFormat(line: String, format: ImportFormat, field: String) {
    let problem = read(line).records[0]
    #expect(problem.contains(field) && problem.contains("--format \(format)"))
    #expect(read(line, format: format) == Reading(records: ["a=1"]))
  }

  @Test(arguments: [
    (#"{"key":"a","value":"MQ==","value_base64":"true"}"#, "must be the boolean"),
    (#"{"key":"a","value":"MQ==","key_base64":1}"#, "must be the boolean"),
    (#"{"key":"a","value":1234,"value_base64":true}"#, "\"value\" must be a string"),
    (#"{"key":"a","value":null}"#, "is null"),
    (#"{"key":{},"value":""}"#, "\"key\" must be a string"), (#"{"key":"a"}"#, "is missing"),
    (#"{"key":"a","key":"b","value":""}"#, "appears twice"), (#"{"key" 1}"#, "invalid JSON"),
    (#"{"key":"a","value":"M=Q=","value_base64":true}"#, "not valid base64"),
  ])
  func anInvalidRecordFailsAlone(record: String, problem: String) {
    for text in ["\(record)\n\(Self.b)", "[\(record),\(Self.b)]"] {
      let records = read(text).records
      #expect(records.count == 2 && records[0].contains(problem) && records[1] == "b=2")
    }
  }

  @Test(arguments: [
    ("{\"key\":\"a\",\"value\":\"", "\"}\n\(b)"), ("[{\"key\":\"a\",\"value\":\"", "\"},\(b)]"),
    ("key,value\na,\"", "\"\nb,2"),
  ])
  func oversizedAndInvalidTextFailsAlone(before: String, after: String) {
    let giant = [UInt8](repeating: 120, count: RecordText.maximumBytes)
    for (value, problem) in [(giant, "is longer than"), ([0xF6], "--encoding")] {
      let records = read(before.utf8 + value + after.utf8, chunk: 1 << 18, "-", nil, nil).records
      #expect(records.count == 2 && records[0].contains(problem) && records[1] == "b=2")
    }
  }

  @Test func everyTruncationOfAnArrayIsAnError() {
    let text = "[\(Self.a), \(Self.b)]"
    for length in 1..<text.count {
      #expect(read(String(text.prefix(length))).error.contains("truncated"), "\(length)")
    }
    #expect(read(#"{"header":{},"kvs":[]"#).error.contains("truncated"))
    #expect(read("[\(Self.a) \(Self.b)]").error.contains("expected a comma"))
  }

  @Test func anArrayInsideAnObjectHasTheRecords() {
    let reading = read(#"{"count":2,"items":[\#(Self.a),\#(Self.b)],"tags":[{"x":1}]}"#)
    #expect(reading.records == ["a=1", "b=2"] && reading.warnings.contains(#"array "items""#))
    let two = read(#"{"x":[\#(Self.a)],"y":[\#(Self.b)]}"#)
    #expect(two.records.isEmpty && two.error.contains(#""x", "y""#))
    let flat = read(#"{"items":[{"id":1}]}"#, "s.json")
    #expect(flat.records == [#"items=[{"id":1}]"#] && flat.warnings.contains("--key"))
  }

  @Test(arguments: [
    "Title,\nkey,value\na,1\nb,2", "# key, and value\n#x\nkey;value\na;1\n#y\nb;2\n# end",
    "sep=,\nkey,value\na,1\nsep=,\nb,2",
  ])
  func titlesAndCommentsAreSkippedWithANote(text: String) {
    let reading = read(text)
    #expect(reading.records == ["a=1", "b=2"] && reading.warnings.hasPrefix("note: skipped"))
  }

  @Test func tablesWithoutAHeader() {
    #expect(read("a,1,\n#b,2,", "t.csv", header: false).records == ["a=1", "#b=2"])
    #expect(read("#f,w\n#0,b\nx,a;b", header: false).records == ["#f=w", "#0=b", "x=a;b"])
    #expect(read("Title,\nname,data\na,1", header: true).error.contains("could be a title"))
    #expect(read("name,data\na,1\nname,data\nb,2", header: true).records == ["a=1", "b=2"])
    #expect(read("a,1\nb,2", "t.CSV", header: false).records == ["a=1", "b=2"])
    #expect(read("a;1,5\nb;2", format: .csv, header: false).records == ["a=1,5", "b=2"])
    #expect(read("a\t1,5", "t.tsv", header: false).records == ["a=1,5"])
    #expect(read("name,value\na,1", header: true) == Reading(records: ["a=1"]))
    #expect(read("value,name\n1,a", header: true) == Reading(records: ["a=1"]))
    #expect(read("key,value", header: false) == Reading(records: ["key=value"]))
    #expect(read("\"a\", 1", header: false).warnings.contains("spaces"))
  }

  @Test(arguments: [
    ("a;1,5\nb;2,5", "the delimiter could be ',' or ';'"), ("a,1,x", "neither a header"),
    ("name,value\na,1", "could be a header or a record"), ("key,value,Key", "more than one column"),
    ("colour,shade\na,1", "could be a header or a record"),
    ("b,2\nkey,value\na,1", "line 2 looks like the header, but line 1"),
    ("key,value\na,\"1\nb,2", "inside a quoted cell of the row on line 2"),
  ])
  func anAmbiguousTableIsRefused(text: String, cause: String) {
    let reading = read(text, "t.csv")
    #expect(reading.records.isEmpty && reading.error.contains(cause))
  }

  @Test(arguments: [
    ("a,1,5", "found 3"), ("a,\"1\"5", "closing quote"), ("key,value", "repeats the header"),
    ("# a note, with a comma", "could be a comment"), ("a,\"x\nc,y\"", "--quotes no"),
  ])
  func anInvalidRowFailsAlone(row: String, problem: String) {
    let records = read("key,value\n\(row)\nb,2").records
    #expect(records.count == 2 && records[0].contains(problem) && records[1] == "b=2")
  }
}

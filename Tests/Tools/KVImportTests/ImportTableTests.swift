import KVBase
import Testing

@testable import KVImport

/// `kvctl import --key`, and the input that needs it.
@Suite struct ImportTableTests {
  private static let clean = [
    #"007 {"id":"007","name":"Zoë, Dr.","note":""}"#, #"2 {"id":"2","name":"B","note":"true"}"#,
  ]

  /// Returns each record or its problem, followed by the warnings or the error.
  private func read(_ text: String, _ path: String = "-", key: String? = "id", prefix: Bytes = "")
    -> [String]
  {
    var found: [String] = []
    do {
      let input = ImportInput(Array(text.utf8))
      var reader =
        try key.map {
          try ImportReader(
            input, path: path, format: nil, hasHeader: nil,
            keys: RowKeys(column: $0, prefix: prefix))
        } ?? ImportReader(input, path: path, format: nil, hasHeader: nil)
      while let record = try reader.next() {
        switch record.content {
        case .success(let line): found.append("\(line.key.text ?? "") \(line.value.text ?? "")")
        case .failure(let error): found.append("\(record.place): \(error)")
        }
      }
      return found + reader.warnings
    } catch {
      return found + ["\(error)"]
    }
  }

  @Test(arguments: [
    "id,name,note\n007,\"Zoë, Dr.\",\n2,B,true\n",
    "id;name;note\r\n007;Zoë, Dr.;\r\n;;\r\n2;B;true",
    "sep=|\nid|name|note\n007|Zoë, Dr.|\n2|B|true\n\n",
    "id\tname\tnote\r007\tZoë, Dr.\t\r2\tB\ttrue\r",
    "id,name,note,,\n007,\"Zoë, Dr.\",,,\n2,B,true\n,,,,\n",
    "id, \"name\", note\n007, \"Zoë, Dr.\", \n2, B, true,\n",
    "#TYPE User\n\"id\",\"name\",\"note\"\n\"007\",\"Zoë, Dr.\",\"\"\n\"2\",\"B\",\"true\"\n",
    "[\n {\"id\": \"007\", \"name\": \"Zoë, Dr.\", \"note\": \"\"},\n"
      + " {\"id\": \"2\", \"name\": \"B\", \"note\": \"true\"}\n]",
  ])
  func everyFormOfATableHasTheSameRecords(text: String) { #expect(read(text) == Self.clean) }

  @Test func jsonKeepsItsNumbersAndNesting() {
    let row = #"{"ID":1.10,"tags":[{"value":12345678901234567890123}]}"#
    #expect(read(row, "one.json", prefix: "user/") == ["user/1.10 \(row)"])
    #expect(read("{\"id\":1,\"a\":[\n{\"id\":2}\n]}") == [#"1 {"id":1,"a":[{"id":2}]}"#])
    #expect(read(#"{"id":7,"kvs":[]}"#) == [#"7 {"id":7,"kvs":[]}"#])
  }

  @Test(arguments: [#"{"id":1,"n":"a""#, #"{"id":1,"kvs":["#])
  func aDamagedFirstLineFailsAlone(first: String) {
    let found = read(first + "\n{\"id\":2}\n{\"id\":3}\n", "a.jsonl")
    #expect(found.dropFirst().prefix(2) == [#"2 {"id":2}"#, #"3 {"id":3}"#], "\(found)")
  }

  @Test func missingAndRepeatedKeysNameTheirLines() {
    #expect(
      read("id,name\n1,\"a\nb\"\n ,c\n1,d\n").dropFirst().prefix(2) == [
        #"line 4: the key is missing: "id" is empty"#,
        #"line 5: the key "1" repeats that of line 2, which a retry would replace"#,
      ])
    let found = read(#"[{"id":1},{"name":"a"},{"id":null},{"id":"1"},{"id":[]}]"#)
    #expect(
      found[1] == #"line 1, record 2: the key is missing: there is no field "id" among "name""#)
    #expect(found[2].contains("is empty") && found[3].contains("that of line 1, record 1"))
    #expect(found[4].contains("must be a string or a number"))
  }

  @Test(arguments: [false, true]) func aRowThatMayBeRepeatedUnnoticedFails(allowsLoss: Bool) throws
  {
    var keys = RowKeys(column: "id")
    keys.maximumRemembered = 1
    var reader = try ImportReader(
      ImportInput(Array("id,name\n1,a\n2,b\n".utf8)), path: "-", format: nil, hasHeader: nil,
      keys: keys)
    reader.allowsLoss = allowsLoss
    let lines = try (0..<2).map { _ in try reader.next().flatMap { try? $0.content.get() } }
    #expect(lines.map { $0?.key } == ["1", allowsLoss ? "2" : nil])
  }

  @Test(arguments: [
    ("no;name\n1;a\n", #"no column "id"; its columns are "no", "name""#),
    ("id,a,a\n1,2,3\n", #"more than one column named "a""#),
    ("Id,ID\n1,2\n", #"more than one column named "id""#),
    ("0,b\nid,name\n1,a\n", "line 2 looks like the header"),
    ("id,,\n,,\nno,a,b\n1,2,3\n", "line 1 could be a title or the header"),
    ("Sorted by,id,\nAt,2024,\n,,\nid,a,b\n1,x,y\n", "line 1 could be a title or the header"),
    ("#f00,red\nid,name\n1,a\n", "line 2 looks like the header"),
    ("# orders\nid,a,b\n#1001,x\n", "line 3: the row could be a comment or a record"),
    ("id\ta\n1\t\"x\n2\t\n3\t\n4\t5\"\n", "line 2: a quoted cell, up to line 5"),
    ("id,name\n1\n", "line 2: expected 2 columns, found 1"),
    ("id,name\n1,a,b\n", "line 2: expected 2 columns, found 3"),
  ])
  func aWrongHeaderOrRowIsNamed(text: String, problem: String) {
    let found = read(text)
    #expect(found.first?.contains(problem) == true, "\(found)")
    #expect(found.dropFirst().allSatisfy { $0.hasPrefix("note: ") }, "\(found)")
  }

  @Test(arguments: ["a,1\nb,2\n\nkey,value,expires_at_ms\nc,3,\n", "a,1\nb,x|key|value\n"])
  func recordsAboveAHeaderAreNotTakenForTitles(text: String) {
    let found = read(text, "t.csv", key: nil)
    #expect(found.count == 1 && found[0].contains("line 1 above it may be a record"), "\(found)")
  }

  @Test func aSubtotalBetweenRecordsFails() {
    let found = read("id,a,b\n1,x,y\nSubtotal,,5\n2,z,\n")
    #expect(found.count == 3 && found[1].contains("line 3: the row looks like a note, a total"))
  }

  @Test func theRuleOfAMarkdownTableIsSkipped() {
    let found = read("|id|a|b|\n|--|-|-|\n|1|x|y|\n|2|z||\n")
    #expect(found.dropLast() == Self.rows[...], "\(found)")
  }

  @Test func anArrayInsideARecordIsAPartOfIt() {
    let found = read(#"{"a":{"id":1,"tags":[{"id":9}]},"b":{"id":2}}"#)
    #expect(found.count == 1 && found[0].contains("the key is missing"), "\(found)")
  }

  @Test(arguments: ["users.csv", "-"]) func withoutAKeyTheColumnsAreListed(path: String) {
    let found = read("id,name,email\n1,a,b\n", path, key: nil)
    #expect(found.count == 1 && found[0].contains(#""id", "name", "email""#), "\(found)")
    #expect(found[0].contains("--key COLUMN"))
    #expect(read("{\"id\":1}\n{\"id\":2}\n", path, key: nil).contains { $0.contains("--key") })
  }

  private static let rows = [#"1 {"id":"1","a":"x","b":"y"}"#, #"2 {"id":"2","a":"z","b":""}"#]

  @Test(arguments: [
    ("List,,\n,,\nid,a,b\n1,x,y\n2,z,\n", "skipped"),
    ("id,,\n,,\nid,a,b\n1,x,y\n2,z,\n", "skipped"),
    ("id\nid;a;b\n1;x;y\n2;z;\n", "skipped"), ("Date,today\n\nid,a,b\n1,x,y\n2,z,\n", "skipped"),
    ("# by a, id\nid,a,b\n1,x,y\n# more\n2,z,\n#end\n", "skipped"),
    ("id,a,b\n1,x,y\nid,a,b\n2,z,\n", "skipped"),
    ("id       ,a,b\n1,x,y\nid       ,a,b\n2,z,\n", "skipped"),
    ("T,,\nid,a,b\n1,x,y\nT,,\nid,a,b\n2,z,\n", "skipped"),
    (#"{"n":2,"d":{"r":[{"id":"1","a":"x","b":"y"},{"id":"2","a":"z","b":""}]}}"#, #""d.r""#),
  ])
  func aTableWithMoreAroundItHasTheSameRecords(text: String, note: String) {
    let found = read(text)
    #expect(found.dropLast() == Self.rows[...] && found.last?.contains(note) == true, "\(found)")
  }

  @Test(arguments: [
    ("Source: census,,\n", "line 4: the row looks like a note"),
    (",,\nCensus,,\n", "line 5: the row looks like a note"),
    ("Total,,12\n", "line 4: the row looks like a note, a total"),
    ("Second,,\n,,\nid,a,b\n", "line 4: the row looks like a note, a total or a title"),
    ("a,id,b\nx,3,y\n", "line 4 looks like the header of a table with other columns"),
    ("id,a,b,c\n3,x,y,z\n", "line 4 looks like the header of a table with other columns"),
    ("id,b,c\n3,y,z\n", "line 4 looks like the header of a table with other columns"),
    ("id,c,d\n3,y,z\n", "line 4 looks like the header of a table with other columns"),
    ("3,first\nsecond,y\n", "unquoted line break"), ("3,y\n", "may omit empty cells"),
    ("ID,A,B\n", "line 4: the row repeats the header"),
    ("3,\"x\n4,,\n5,12\"\n", "line 4: a quoted cell, up to line 6"),
    ("3,x,\"y\n4,x,y\n5,x,12\"\n", "line 4: a quoted cell, up to line 6"),
  ])
  func doubtfulRowsAreNotStored(rest: String, problem: String) {
    let found = read("id,a,b\n1,x,y\n2,z,\n" + rest)
    #expect(
      found.starts(with: Self.rows) && found.dropFirst(2).first?.contains(problem) == true,
      "\(found)")
    #expect(
      found.dropFirst(2).allSatisfy { $0.contains(problem) || $0.hasPrefix("note: ") }, "\(found)")
  }

  @Test(arguments: [
    "id,a\n1,\"12 High Street\nLondon, UK\"\n", "id,a\n1,\"{\n\"\"b\"\": 1,\n\"\"c\"\": 2}\"\n",
    "\"id\",\"a\"\n1,\"x\n2,y\"\n", ",id\n0,a\n", "#,id\n0,id\n", "id,a\n#fff,white\n",
    "id,a\r\n1,\"Price\n1,200 EUR\"\r\n", "id\ta\r\n1\t\"all:\n\tcc\"\r\n",
  ])
  func anOrdinaryRowIsNotDoubted(text: String) {
    let found = read(text)
    #expect(found.count == 1 && found[0].hasSuffix("\"}"), "\(found)")
  }

  @Test func aHeaderMayBeLongerThanTheLookahead() {
    let name = String(repeating: "x", count: ImportInput.lookaheadBytes)
    #expect(read("a;\(name);id\n1;2;3\n") == [#"3 {"a":"1","\#(name)":"2","id":"3"}"#])
  }

  @Test func aLargeArrayInsideAnObjectIsNotBuffered() throws {
    let row = Array((#"{"id":1,"a":""# + String(repeating: "x", count: 1 << 20) + "\"},").utf8)
    var chunks = 0
    let input = ImportInput(Array(#"{"items":["#.utf8)) {
      chunks += 1
      return row
    }
    var reader = try ImportReader(
      input, path: "-", format: nil, hasHeader: nil, keys: RowKeys(column: "id"))
    #expect(try reader.next()?.key == "1" && chunks * row.count < 2 * RecordText.maximumBytes)
  }
}

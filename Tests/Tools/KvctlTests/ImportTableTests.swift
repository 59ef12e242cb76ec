import KVBase
import KVCommandLine
import KVText
import Testing

@testable import kvctl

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
    ("Users\nid,name\n1,a\n", "line 2 looks like the header"),
    ("id,name\n1\n", "line 2: expected 2 columns, found 1"),
    ("id,name\n1,a,b\n", "line 2: expected 2 columns, found 3"),
  ])
  func aWrongHeaderOrRowIsNamed(text: String, problem: String) {
    let found = read(text)
    #expect(found.count == 1 && found[0].contains(problem), "\(found)")
  }

  @Test(arguments: ["users.csv", "-"]) func withoutAKeyTheColumnsAreListed(path: String) {
    let found = read("id,name,email\n1,a,b\n", path, key: nil)
    #expect(found.count == 1 && found[0].contains(#""id", "name", "email""#), "\(found)")
    #expect(found[0].contains("--key COLUMN"))
    #expect(read("{\"id\":1}\n{\"id\":2}\n", path, key: nil).contains { $0.contains("--key") })
  }

  @Test(
    arguments: [
      ([0x50, 0x4B, 3, 4, 20, 0], "workbook"), ([0x1F, 0x8B, 8, 0], "zcat"),
      ([0x7F, 0x45, 2, 0, 0, 0, 0], "binary file"), ([0, 0, 0, 0] + Array("\n{}".utf8), nil),
      ([UInt8](repeating: 0, count: 16) + [0xED, 0xDA, 0x0C, 0xED, 2], "etcd snapshot"),
      (Array("REDIS0011".utf8) + [0xFA, 9], "Redis dump"), (Array("REDIS0011,a\nPAR1,é".utf8), nil),
      (Array("key,value\nbin,\u{1}\0\0\0x\n".utf8), nil), (Array("\0\0\0\u{1},v\n".utf8), nil),
      (Array("REDIS0_HOST=h\nCOLOR=\u{1B}[1m\n".utf8), nil),
      (Array("PAR1,".utf8) + [0xE9, 10], nil),
      (Array("PAR1".utf8) + [0x15, 4], "Parquet"), (Array("BZh91AY&SY".utf8) + [10, 3], "bzcat"),
      ([0x89, 0x50, 0x4E, 0x47, 13, 10, 0x1A, 10, 0, 0, 0, 13, 0, 0, 1], "binary file"),
    ] as [([UInt8], String?)])
  func aBinaryFileIsNamed(start: [UInt8], name: String?) {
    var message: String?
    do { try BinaryInput.check(start, name: "f") } catch { message = error.description }
    #expect(name.map { message?.contains($0) == true } ?? (message == nil))
  }
}

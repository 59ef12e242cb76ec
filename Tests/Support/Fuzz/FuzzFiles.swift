import JepsenHistory
import KVBase
import KVImport
import KVText

/// The readers of users' files.
extension FuzzTarget {
  static let files: [FuzzTarget] = [
    textDecoder, configLines, history("json", jsonHistories), history("edn", ednHistories),
    importer("table", key: nil, tables), importer("keyed table", key: "key", tables),
    importer("json", key: nil, jsonRecords), importer("keyed json", key: "key", jsonRecords),
    importer("env", key: nil, ["# c\nexport a='1' # d\r\nb=\"2\\n\"\nc=-----BEGIN \n-----END \n"]),
  ]

  private static let tables: [String] = [
    "key,value\na,1\n\"b\",\"2\n3,\"\"4\"\n",
    "Title;;\r\n;;\r\nkey; value; note\r\na; 1\r\n\r\nSum",
    "sep=\t\n# c\nkey\tvalue\t\na\t1\t\nkey\tvalue\t\n",
  ]
  private static let jsonRecords: [String] = [
    #"{"key":"a","value":1.5}\#n{"key":"YQ==","key_base64":true,"value":"\u00e9"}"#,
    #"[{"Key":"a","Value":"1"},\#n{"key":"b","value":[],"expires_at_ms":1900000000000}]"#,
    #"{"count":1,"items":[{"key":"a","value":"1"}],"b":{}}"#, #"{"a":"1","b":[{"c":2}]}"#,
    #"{"header":{"revision":1},"kvs":[{"key":"YQ==","value":"MQ=="}],"more":false}"#,
  ]
  private static let jsonHistories: [String] = [
    #"{"process":0,"op":"write","key":"a","value":[1,{"b":2}],"start_ns":0,"end_ns":1,"ok":true}"#,
    #"[{"type":"invoke","f":"cas","value":[1,2],"process":0},\#n"#
      + #"{"type":"ok","f":"cas","value":[1,2],"process":0}]"#,
  ]
  private static let ednHistories: [String] = [
    "{:type :invoke, :f :write, :value \"a\\n\", :process 0} ; c\n"
      + "{:type :ok, :f :write, :value \"a\\n\", :process 0}",
    "[#op{:type :invoke :f :txn :value [[:r 1 nil] [:append 2 3]] :process 0 :x #{1.5 \\a}}]",
  ]

  /// The first byte of the input selects the size of the chunks, which must not change the result.
  /// `read` returns a description of the result, and whether the input was well-formed.
  private static func chunked(
    _ name: String, seeds: [[UInt8]], read: @escaping @Sendable ([[UInt8]]) -> (String, Bool)
  ) -> FuzzTarget {
    FuzzTarget(
      name: name, seeds: { seeds.map { [3] + $0 } },
      run: { input in
        guard !input.isEmpty else { return false }
        let file: [UInt8] = input[1..<input.count].array
        let size = Int(input[0]) + 1
        let (whole, isValid) = read([file])
        let (split, _) = read(
          stride(from: 0, to: file.count, by: size).map { Array(file[$0...].prefix(size)) })
        require(whole == split, "\(name): \(input.hexadecimal): \(whole) became \(split)")
        return isValid
      })
  }

  private static let textDecoder = chunked(
    "text decoder",
    seeds: [
      Array("\u{FEFF}a\n\u{FEFF}é".utf8),
      "\u{FEFF}a🙂\r\u{FEFF}b".utf16.flatMap { [UInt8($0 & 255), UInt8($0 >> 8)] },
    ]
  ) { chunks in
    var decoder = TextDecoder()
    var text: [UInt8] = []
    do {
      for chunk in chunks + [[]] { text += try decoder.decode(chunk, isLast: chunk.isEmpty) }
      return (Encodings.hexadecimal(text), true)
    } catch {
      return ("\(error)", false)
    }
  }

  private static let configLines = FuzzTarget(
    name: "config lines", seeds: { [Array("# c\r\na = 'b # c' # d\nb=“e”\n".utf8)] },
    run: { input in
      guard let text = try? TextDecoder.text(of: input.array) else { return false }
      let lines = TextLine.all(in: text)
      require(lines.allSatisfy { !$0.text.isEmpty }, "config lines: \(input.hexadecimal)")
      return lines.count { (try? $0.assignment()) == nil } == 0
    })

  private static func importer(_ name: String, key: String?, _ seeds: [String]) -> FuzzTarget {
    chunked("import \(name)", seeds: seeds.map { Array($0.utf8) }) { chunks in
      var rest = chunks[...]
      var found: [String] = []
      var isValid = true
      do {
        var reader = try ImportReader(
          ImportInput { rest.popFirst() }, path: "file", format: nil, hasHeader: nil,
          keys: key.map { RowKeys(column: $0) })
        while let record = try reader.next() {
          switch record.content {
          case .success(let line): found.append("\(line.key.hexadecimal) \(line.value.hexadecimal)")
          case .failure(let error):
            found.append("\(record.place): \(error)")
            isValid = false
          }
        }
        return ((found + reader.warnings).joined(separator: "\n"), isValid)
      } catch {
        return ((found + ["\(error)"]).joined(separator: "\n"), false)
      }
    }
  }

  private static func history(_ name: String, _ seeds: [String]) -> FuzzTarget {
    chunked("history \(name)", seeds: seeds.map { Array($0.utf8) }) { chunks in
      var reader = HistoryReader()
      do {
        for chunk in chunks { try reader.feed(chunk) }
        return (try reader.finish().operations.map(\.jsonLine).joined(), true)
      } catch {
        return ("\(error)", false)
      }
    }
  }
}

import KVBase
import KVImport
import TestSupport
import Testing

/// Properties of every reader, on random records that are written in its format.
@Suite struct ImportPropertyTests {
  enum Form: CaseIterable {
    case lines, array, wrapped, object, csv, tsv, keyedTable, keyedWrapped, env
  }

  private typealias Record = (key: String, value: String)

  private static let pieces: [String] = [
    "a", "7", "é", "🙂", " ", ",", ";", "\t", "|", "\"", "'", "\\", "\n", "#", "=", "$a", "{", "]",
  ]

  private static func records(_ random: inout SeededRandom) -> [Record] {
    (0...random.below(6)).map { number in
      let value = (0..<random.below(6)).map { _ in pieces[Int(random.below(UInt64(pieces.count)))] }
      return ("k\(number)", value.joined())
    }
  }

  private static func write(_ records: [Record], as form: Form) -> [UInt8] {
    let objects = records.map {
      JSON.object(["key": .text($0.key), "value": .text($0.value)]).line
    }
    let array = "[\n" + objects.joined(separator: ",\n") + "]"
    func table(_ delimiter: String) -> String {
      "key\(delimiter)value\r\n"
        + records.map { "\($0.key)\(delimiter)\"\($0.value.replacing("\"", with: "\"\""))\"\r\n" }
        .joined()
    }
    func assignment(_ record: Record) -> String {
      let escaped = record.value.map { "\\\"$".contains($0) ? "\\\($0)" : "\($0)" }
      return "\(record.key)=\"\(escaped.joined())\" # note\n"
    }
    let text: String =
      switch form {
      case .lines: objects.joined(separator: "\n")
      case .array: array
      case .wrapped, .keyedWrapped: #"{"count":1,"items":\#(array),"next":{"a":[1]}}"#
      case .object: JSON.object(records.map { .init($0.key, .text($0.value)) }).line
      case .csv, .keyedTable: table(",")
      case .tsv: table("\t")
      case .env: records.map(assignment).joined()
      }
    return Array(text.utf8)
  }

  /// Returns the records or their problems, and then the error that has ended the input.
  private func read(_ bytes: [UInt8], as form: Form, hasQuotes: Bool? = nil, chunk: Int) -> [String]
  {
    var rest = bytes[...]
    let input = ImportInput {
      defer { rest = rest.dropFirst(chunk) }
      return rest.isEmpty ? nil : Array(rest.prefix(chunk))
    }
    var found: [String] = []
    do {
      var reader = try ImportReader(
        input, path: "file", format: nil, hasHeader: nil, hasQuotes: hasQuotes,
        keys: [.keyedTable, .keyedWrapped].contains(form) ? RowKeys(column: "key") : nil)
      while let record = try reader.next() {
        switch record.content {
        case .success(let line): found.append("\(line.key.string)=\(line.value.string)")
        case .failure(let error): found.append("\(record.place): \(error)")
        }
      }
    } catch {
      found.append("\(error)")
    }
    return found
  }

  @Test(arguments: Form.allCases) func writtenRecordsAreReadBack(form: Form) {
    var random = SeededRandom(seed: 1)
    for round in 0..<Effort.runs(1000) {
      let records = Self.records(&random)
      let expected: [String] = records.map {
        let row = JSON.object(["key": .text($0.key), "value": .text($0.value)]).line
        return "\($0.key)=" + ([.keyedTable, .keyedWrapped].contains(form) ? row : $0.value)
      }
      let found = read(
        Self.write(records, as: form), as: form,
        hasQuotes: [.csv, .tsv, .keyedTable].contains(form) ? true : nil,
        chunk: 1 + Int(random.below(40)))
      #expect(found == expected, "round \(round)")
    }
  }

  @Test(arguments: Form.allCases) func damagedInputHasOneResultInAnyChunks(form: Form) {
    var random = SeededRandom(seed: 2)
    let marks = Array("\",\t\r\n\\[]{}:=# \0".utf8) + [0xFF]
    for round in 0..<Effort.runs(1000) {
      var bytes = Self.write(Self.records(&random), as: form)
      for _ in 0...random.below(3) where !bytes.isEmpty {
        let at = Int(random.below(UInt64(bytes.count)))
        switch random.below(4) {
        case 0: bytes.remove(at: at)
        case 1: bytes.removeSubrange(at...)
        default: bytes.insert(marks[Int(random.below(UInt64(marks.count)))], at: at)
        }
      }
      let split = read(bytes, as: form, chunk: 1 + Int(random.below(20)))
      #expect(split == read(bytes, as: form, chunk: .max), "round \(round)")
    }
  }

  /// A table without quoting, in which two cells have a quote at their start and at their end.
  @Test(arguments: [",", "\t", ";"]) func strayQuotesLoseNoRowSilently(delimiter: String) {
    var random = SeededRandom(seed: 3)
    for _ in 0..<Effort.runs(500) {
      let width = 2 + Int(random.below(3))
      var cells = (0..<6 * width).map { "c\($0)" }
      let first = Int(random.below(UInt64(cells.count - 1)))
      cells[first] = "\"" + cells[first]
      cells[first + 1 + Int(random.below(UInt64(cells.count - first - 1)))] += "\""
      cells = ["key", "b", "c", "d"].prefix(width) + cells
      let rows = stride(from: 0, to: cells.count, by: width).map {
        cells[$0..<$0 + width].joined(separator: delimiter) + "\n"
      }
      let bytes = Array(rows.joined().utf8)
      let found = read(bytes, as: .keyedTable, chunk: .max)
      #expect(found.contains { $0.contains("--quotes no") }, "\(rows)")
      let plain = read(bytes, as: .keyedTable, hasQuotes: false, chunk: .max)
      #expect(plain.count { !$0.hasPrefix("line ") } == 6, "\(rows)")
    }
  }
}

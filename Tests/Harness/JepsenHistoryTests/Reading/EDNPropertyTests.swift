import KVBase
import TestSupport
import Testing

@testable import JepsenHistory

@Suite struct EDNPropertyTests {
  private static var options: ReadingOptions {
    var options = ReadingOptions()
    options.format = .edn
    return options
  }

  /// Feeds `bytes` in chunks of at most `size` bytes.
  private func feed(
    _ bytes: [UInt8], to reader: inout EDNHistoryReader, size: Int, _ random: inout SeededRandom
  ) -> Result<[HistoryOperation], HistoryProblem> {
    do throws(HistoryProblem) {
      var remaining = bytes[...]
      while !remaining.isEmpty {
        let chunk = remaining.prefix(Int.random(in: 1...size, using: &random))
        try reader.feed(Array(chunk))
        remaining = remaining.dropFirst(chunk.count)
      }
      return .success(try reader.finish().operations)
    } catch {
      return .failure(error)
    }
  }

  @Test func writtenHistoriesAreReadBack() {
    var random = SeededRandom(seed: 1)
    for round in 0..<Effort.runs(200) {
      var writer = EDNWriter(random: random.fork())
      let (text, operations) = writer.history()
      var reader = EDNHistoryReader(Self.options)
      let result = feed(Array(text.utf8), to: &reader, size: 1 + round % 50, &random)
      #expect(result == .success(operations), "round \(round): \(text)")
    }
  }

  @Test func mutatedInputNeverTrapsAndGivesOneResultForAnyChunks() {
    var random = SeededRandom(seed: 2)
    for round in 0..<Effort.runs(1000) {
      var writer = EDNWriter(random: random.fork())
      var bytes = Array(writer.history().text.utf8)
      for _ in 0...random.below(3) {
        let start = Int.random(in: 0...bytes.count, using: &random)
        let removed = bytes[start...].prefix([0, 1, 1, .max][Int(random.below(4))])
        let inserted = [[], [RandomHistory.mark(&random)], [UInt8(random.below(256))]]
        bytes.replaceSubrange(removed.indices, with: inserted[Int(random.below(3))])
      }
      var options = Self.options
      options.isIndependent = round % 4 == 0
      let results = [.max, 8].map { size in
        var reader = EDNHistoryReader(options)
        return feed(bytes, to: &reader, size: size, &random)
      }
      #expect(results[0] == results[1], "round \(round)")
    }
  }

  /// The buffer and the parser each have a lexer, and the two must agree on where a form ends.
  @Test func theBufferEndsAFormWhereTheParserDoes() {
    let pieces = ["#", "#_", "_", "a", "1", " ", "\\", "\"", ";", "\n", "[", "]", "#{", "}", "#t "]
    var random = SeededRandom(seed: 3)
    var compared = 0
    for _ in 0..<5000 {
      let text = (0..<7).compactMap { _ in pieces.randomElement(using: &random) }.joined()
      let bytes = Array(text.drop { $0 == " " || $0 == "\n" }.utf8)
      guard bytes.first != UInt8(ascii: ";"), !bytes.starts(with: "#_".utf8) else { continue }
      var whole = EDNParser(bytes, maximumDepth: 64)
      guard let form = try? whole.form() else { continue }
      var buffer = EDNFormBuffer()
      for byte in bytes {
        guard buffer.append(byte) else { break }
      }
      var part = EDNParser(buffer.bytes, maximumDepth: 64)
      #expect(throws: Never.self, "\(text)") {
        let parsed = try part.form()
        let next = try part.peekPastDiscarded()
        #expect(parsed == form && next == nil, "\(text)")
      }
      compared += 1
    }
    #expect(compared > 500)
  }

  /// Forms that span many chunks: the start, a repeated part, and the end.
  static let longForms = [
    (#"{:type :invoke :f :write :process 0 :value ""#, #"\"a\":"#, #""}"#),
    ("{:type :invoke :f :write :process 0 :value ", "token", "}"),
    ("{:type :invoke :f :write :process 0 :value [", "[[1]]", "]}"),
    ("{:type :invoke :f :write :process 0 :value #{", "[1 2]", "}}"),
    ("{:type :invoke :f :read :process 0 ;", "words", "\n}"),
    ("{:type :invoke :f :read :process 0 ", "#_ 1 ", "}"),
    ("#_ [", "{:a 1}", "] {:type :invoke :f :read :process 0}"),
    ("#op ", " ;\n  ", "{:type :invoke :f :read :process 0}"),
  ]

  @Test(arguments: longForms)
  func noByteIsParsedTwice(_ start: String, _ part: String, _ end: String) {
    var random = SeededRandom(seed: 4)
    for isFinished in [true, false] {
      let bytes = Array(
        (start + String(repeating: part, count: 500) + (isFinished ? end : "")).utf8)
      var reader = EDNHistoryReader(Self.options)
      let result = feed(bytes, to: &reader, size: 16, &random)
      #expect((try? result.get().count) == (isFinished ? 1 : nil))
      #expect((bytes.count - 1...bytes.count).contains(reader.parsedBytes))
    }
  }

  @Test(arguments: longForms)
  func aFormPastTheLimitIsRefusedWithoutParsing(_ start: String, _ part: String, _ end: String) {
    var random = SeededRandom(seed: 5)
    var options = Self.options
    options.limits.operationBytes = 1000
    let bytes = Array(("\n" + start + String(repeating: part, count: 200) + end).utf8)
    let text = "an EDN form is longer than 1000 bytes, or lacks a closing bracket or quote"
    for size in [16, .max] {
      var reader = EDNHistoryReader(options)
      let result = feed(bytes, to: &reader, size: size, &random)
      #expect(result == .failure(HistoryProblem(line: 2, text: text)))
      #expect(reader.parsedBytes == 0)
    }
  }

  @Test func theLimitAppliesToEachFormAlone() throws {
    let event = "{:type :invoke :f :read :process 0}"
    let ignored = String(repeating: "#_ \(event) ;\(event)\(event)\n", count: 3)
    var options = Self.options
    options.limits.operationBytes = event.utf8.count + 3
    #expect(try read("\(ignored)[#t \(event)]\(ignored)", options).operations.count == 1)
    #expect(problem("#ta \(event)", options).contains("longer than"))
  }
}

/// Writes random histories in EDN, with random comments, tags and discarded forms.
private struct EDNWriter {
  var random: SeededRandom

  mutating func history() -> (text: String, operations: [HistoryOperation]) {
    var operations: [HistoryOperation] = []
    var events: [(time: UInt64, text: String)] = []
    for process in 0..<Int(random.below(4)) {
      let start = random.below(100)
      var operation = HistoryOperation(
        process: process, kind: .write, key: RandomHistory.text(&random), value: value(),
        startNanoseconds: start, endNanoseconds: nil, outcome: .unknown)
      if random.chance(1, in: 2) {
        operation.kind = .cas
        operation.expected = value()
      }
      events.append((start, event("invoke", operation, at: start)))
      if random.chance(3, in: 4) {
        let end = start + 1 + random.below(100)
        operation.outcome = .ok
        operation.endNanoseconds = end
        events.append((end, event("ok", operation, at: end)))
      }
      operations.append(operation)
    }
    let texts = events.sorted { $0.time < $1.time }.map(\.text)
    let text = [list("", texts, ""), list("[", texts, "]"), list("(", texts, ")")][pick(3)]
    return (gap() + text + gap(), operations.sorted { $0.startNanoseconds < $1.startNanoseconds })
  }

  private mutating func value() -> HistoryValue { RandomHistory.value(&random, depth: 1) }

  private mutating func event(
    _ type: String, _ operation: HistoryOperation, at time: UInt64
  ) -> String {
    let values = [operation.expected, operation.value].compactMap(\.self)
    let fields = [
      ":type :\(type)", ":f :\(operation.kind.rawValue)", ":process \(operation.process)",
      ":time \(time)", ":key" + form(.text(operation.key)),
      ":value " + form(operation.kind == .cas ? .list(values) : values[0]),
    ].shuffled(using: &random)
    return ["", "#jepsen.history.Op", "#a #_ b #c "][pick(3)] + list("{", fields, "}")
  }

  private mutating func form(_ value: HistoryValue) -> String {
    switch value {
    // JSON's escapes are valid in EDN.
    case .text, .integer: value.json
    case .list(let elements): list("[", elements.map { form($0) }, "]")
    case .map(let fields): list("{", fields.map { form(.text($0.name)) + form($0.value) }, "}")
    }
  }

  private mutating func list(_ opening: String, _ elements: [String], _ closing: String) -> String {
    opening + elements.map { $0 + gap() }.joined() + closing
  }

  private mutating func gap() -> String {
    let gaps = [
      " ", ", ", "\r\n", "\t", "; \"]}\n", #" #_ "\"]\u00e9" "#, #" #_\] "#, #" #_#_ \" ##NaN "#,
      " #_ #t #{1.5 (-2N)}",
    ]
    return gaps[pick(gaps.count)]
  }

  private mutating func pick(_ count: Int) -> Int { Int(random.below(UInt64(count))) }
}

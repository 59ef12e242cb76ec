import Foundation
import KVBase
import KVClient
import KVClientCore
import KVCommandLine
import KVImport
import KVWire
import TestSupport
import Testing

@testable import Loopback
@testable import kvctl

/// The order of an import's writes, and the records that it saves for a retry.
@Suite(.ownProcess, .timeLimit(.minutes(1))) final class ImporterTests {
  private let temporary: TemporaryDirectory
  private var folder: String { temporary.path }

  init() throws { temporary = try TemporaryDirectory() }

  private func run(
    _ text: String, parallel: Int = 16, conflict: KVBase.ConflictPolicy = .lastWriteWins,
    timeout: Duration = .seconds(5), allowsLoss: Bool = false,
    put: @escaping @Sendable (ImportLine) async -> Importer.PutResult
  ) async throws -> (summary: String, saved: String?, isComplete: Bool) {
    var reader = try ImportReader(
      ImportInput(Array(text.utf8)), path: "-", format: nil, hasHeader: nil)
    reader.allowsLoss = allowsLoss
    var importer = Importer(
      parallel: parallel, timeout: timeout,
      retryFile: RetryFile(input: "-", given: folder + "/failed"), conflict: conflict,
      lane: { _ in nil }, put: { [await put($0[0])] })
    await importer.run(&reader) { nil }
    let path = try importer.retryFile.commit()
    let saved = try path.map { try String(contentsOfFile: $0, encoding: .utf8) }
    return (importer.summary(path: path, command: "again"), saved, importer.isComplete)
  }

  @Test func putsOfOneKeyKeepTheirOrder() async throws {
    let state = Locked((written: [Bytes: [Int]](), inFlight: 0, peak: 0))
    let rows = (0..<300).map { "k\($0 % 3),\($0)\n" }
    let result = try await run("key,value\n" + rows.joined()) { line in
      let number = line.value.text.flatMap { Int($0) } ?? 0
      state.withLock {
        $0.inFlight += 1
        $0.peak = max($0.peak, $0.inFlight)
      }
      // Earlier records are slower, so later ones would overtake them.
      for _ in number..<300 { await Task.yield() }
      state.withLock {
        $0.written[line.key, default: []].append(number)
        $0.inFlight -= 1
      }
      return .imported
    }
    #expect(result.isComplete && result.saved == nil && state.withLock { $0.peak } <= 3)
    #expect(state.withLock { $0.written["k1"] } == Array(stride(from: 1, to: 300, by: 3)))
  }

  @Test func pagesHaveDistinctKeysAndRepeatOnlyTheirRefusedRecords() async throws {
    let rows = (0..<3000).map { "k\($0 % 700),\($0)\n" }
    var reader = try ImportReader(
      ImportInput(Array(("key,value\n" + rows.joined()).utf8)), path: "-", format: nil,
      hasHeader: nil)
    let state = Locked((written: [Bytes: [Bytes]](), sizes: [Int](), hasRefused: false))
    var importer = Importer(
      parallel: 2000, timeout: .seconds(60), retryFile: RetryFile(input: "-", given: nil),
      conflict: .lastWriteWins, lane: { PartitionID(UInt16($0.key.count)) },
      put: { page in
        #expect(Set(page.map(\.key)).count == page.count)
        #expect(Set(page.map(\.key.count)).count == 1)
        try? await Task.sleep(for: .milliseconds(20))
        return state.withLock { state in
          state.sizes.append(page.count)
          return page.map { line in
            if line.value == "900", !exchange(&state.hasRefused, with: true) { return .refused("") }
            state.written[line.key, default: []].append(line.value)
            return .imported
          }
        }
      })
    await importer.run(&reader) { nil }
    let (written, sizes, _) = state.withLock { $0 }
    #expect(importer.isComplete && sizes.max() == WritePages.keys && sizes.reduce(0, +) == 3001)
    #expect(written["k200"] == ["200", "900", "1600", "2300"])
  }

  @Test func largeValuesInFlightAreLimited() async throws {
    let state = Locked((inFlight: 0, peak: 0))
    let rows = (0..<12).map { "k\($0),\(String(repeating: "x", count: 900_000))\n" }
    let result = try await run("key,value\n" + rows.joined()) { _ in
      state.withLock {
        $0.inFlight += 1
        $0.peak = max($0.peak, $0.inFlight)
      }
      try? await Task.sleep(for: .milliseconds(300))
      state.withLock { $0.inFlight -= 1 }
      return .imported
    }
    #expect(result.summary.hasPrefix("12 records imported") && state.withLock { $0.peak } <= 2)
  }

  /// The first put is slow, and the import must not read far ahead of it.
  @Test(arguments: [false, true])
  func failedRecordsAndIgnoredFieldsCountInTheWindow(allowsLoss: Bool) async throws {
    let text = String(repeating: "x", count: 300_000)
    let state = Locked((read: 0, readAtEnd: 0))
    let input = ImportInput(Array(#"{"key":"slow","value":""}\#n"#.utf8)) {
      let number: Int = state.withLock {
        $0.read += 1
        return $0.read
      }
      let key: String = allowsLoss ? "slow" : "k\(number)"
      let line = #"{"key":"\#(key)","value":"","note":"\#(text)"}\#n"#
      return number > 16 ? nil : Array(line.utf8)
    }
    var reader = try ImportReader(input, path: "-", format: .jsonl, hasHeader: nil)
    reader.allowsLoss = allowsLoss
    var importer = Importer(
      parallel: 100, timeout: .seconds(60), retryFile: RetryFile(input: "-", given: nil),
      conflict: .siblings, lane: { _ in nil },
      put: { _ in
        guard state.withLock({ $0.readAtEnd }) == 0 else { return [.imported] }
        var seen = -1
        while exchange(&seen, with: state.withLock { $0.read }) != seen {
          try? await Task.sleep(for: .milliseconds(500))
        }
        state.withLock { $0.readAtEnd = $0.read }
        return [.imported]
      })
    await importer.run(&reader) { nil }
    #expect((1...8).contains(state.withLock { $0.readAtEnd }))
  }

  @Test(arguments: [1, 16]) func aRetryDoesNotRestoreAnEarlierValue(parallel: Int) async throws {
    let text = "key;value\na;fails\nb;unknown\nc;1\na;2\nb;2\n"
    let put: @Sendable (ImportLine) async -> Importer.PutResult = {
      if $0.value == "unknown" { return .unknown("timeout") }
      return $0.value == "fails" ? .failed("down", isPermanent: false) : .imported
    }
    let plain = try await run(text, parallel: parallel, put: put)
    #expect(plain.saved == "key;value\na;fails\nb;unknown\na;2\nb;2\n")
    #expect(plain.summary.hasPrefix("2 records imported") && plain.summary.contains("3 failed"))
    let siblings = try await run(text, parallel: parallel, conflict: .siblings, put: put)
    #expect(siblings.saved == "key;value\na;fails\nb;unknown\n")
  }

  @Test func anIncrementWithAnUnknownOutcomeIsNeitherRepeatedNorSaved() async throws {
    let sent = Locked<[Bytes]>([])
    let result = try await run("key,value\na,1\na,1\nb,2\nb,3\n", conflict: .counter) { line in
      sent.withLock { $0.append(line.value) }
      if line.value == "1" { return .imported }
      return line.value == "2" ? .unknown("timeout") : .failed("down", isPermanent: false)
    }
    #expect(sent.withLock { $0.sorted() } == ["1", "1", "2", "3"])
    #expect(result.saved == "key,value\nb,3\n" && result.summary.contains("1 increment is unknown"))
    let alone = try await run("key,value\na,1\n", conflict: .counter) { _ in .unknown("timeout") }
    #expect(!alone.isComplete && alone.saved == nil)
  }

  @Test func anExpiredLastRecordLeavesTheEarlierValue() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let client = try Client(endpoints: [server.endpoint])
    let result = try await run("key,value,expires_at_ms\na,old,\nb,1,\na,new,1\n") {
      await PutSender(client: client, options: CallOptions()).put([$0])[0]
    }
    #expect(result.isComplete && result.summary.contains("1 left out as already expired"))
    #expect(try await client.get("a")?.text == "old")
    await client.close()
  }

  @Test(arguments: [true, false]) func onlyAnOutageStopsTheImport(isOutage: Bool) async throws {
    let text = "key,value\n" + (0..<20).map { "k\($0),v\n" }.joined()
    let puts = Locked(0)
    let result = try await run(text, parallel: 1, timeout: .milliseconds(5)) { _ in
      puts.withLock { $0 += 1 }
      try? await Task.sleep(for: .milliseconds(5))
      return .unknown("no response", isOutage: isOutage)
    }
    let count = puts.withLock { $0 }
    #expect(isOutage ? count <= 3 : count == 20)
    #expect(result.saved == text && result.summary.contains("20 failed") && !result.isComplete)
  }

  @Test(arguments: [3, Int.max])
  func refusedPutsAreRepeatedUntilAnOutage(refusals: Int) async throws {
    let text = "key,value\na,1\nb,2\n"
    let puts = Locked(0)
    let timeout: Duration = refusals == .max ? .milliseconds(50) : .seconds(60)
    let result = try await run(text, parallel: 1, timeout: timeout) { _ in
      puts.withLock {
        $0 += 1
        return $0 <= refusals ? .refused("overloaded") : .imported
      }
    }
    #expect(result.saved == (refusals == .max ? text : nil))
    #expect(result.isComplete == (refusals != .max))
  }

  @Test func aRateLimitDoesNotStopTheImport() async throws {
    let failure = Failure(.resourceExhausted, .rateLimited, notStarted: true, "slow down")
    let results = Locked(
      [.imported]
        + (0..<3).map { _ in PutSender.result(of: .rejected(failure), hasUsedTimeout: true) })
    let result = try await run("key,value\na,1\n", timeout: .milliseconds(5)) { _ in
      results.withLock { $0.removeLast() }
    }
    #expect(result.isComplete)
  }

  @Test(arguments: [FailureCause.requestQueue, .lock, .diskFull, nil], [false, true])
  func onlyPutsThatMeetShedLoadAreRepeated(cause: FailureCause?, hasUsedTimeout: Bool) {
    let failure = Failure(.resourceExhausted, .overloaded, notStarted: true, "busy", cause: cause)
    let result = PutSender.result(of: .rejected(failure), hasUsedTimeout: hasUsedTimeout)
    let isRepeated = if case .refused = result { true } else { false }
    #expect(isRepeated == (cause == .requestQueue || cause == nil && !hasUsedTimeout))
  }

  @Test func theInputIsReplacedOnlyIfNoRecordIsLost() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let path = folder + "/in.csv"
    let words = [
      "import", path, "--failures", folder + "/./in.csv", "--endpoints", server.endpoint,
    ]
    let truncated = "key,value\na,1\nb\nc,\"2\nd,3\n"
    for (text, after) in [("key,value\na,1\nb\n", "key,value\nb\n"), (truncated, truncated)] {
      try text.write(toFile: path, atomically: false, encoding: .utf8)
      #expect(await Kvctl.run(words) == .other)
      #expect(try String(contentsOfFile: path, encoding: .utf8) == after)
    }
  }

  @Test func aFullDiskDoesNotSuggestTheFailuresFlag() async throws {
    var reader = try ImportReader(
      ImportInput(Array("{}".utf8)), path: "-", format: nil, hasHeader: nil)
    let file = RetryFile(input: "-", given: "/dev/full")
    var importer = Importer(
      parallel: 1, timeout: .seconds(5), retryFile: file, conflict: .lastWriteWins,
      lane: { _ in nil },
      put: { _ in [.imported] })
    await importer.run(&reader) { nil }
    #expect(throws: FileError.self) { try file.commit() }
    #expect(importer.summary(path: nil, command: "").contains("were not saved"))
  }

  @Test func failedElementsAreSavedAsAnArray() async throws {
    let a = #"{"key":"a","value":"1"}"#
    let b = #"{"key":"b","value":"1"}"#
    let result = try await run("[\(a),\(b)]") { _ in .failed("down", isPermanent: false) }
    #expect(result.saved == "[\n\(a)\n,\(b)\n]\n")
  }

  @Test(arguments: [(false, false), (true, false), (false, true)])
  func noSiblingIsWrittenIfOneWouldBeLost(keepsSiblings: Bool, allowsLoss: Bool) async throws {
    let written = Locked([String]())
    let result = try await run(
      "key,value\na,1\nb,2\nb,3\nb,4\nc,5\n", parallel: 1,
      conflict: keepsSiblings ? .siblings : .lastWriteWins,
      allowsLoss: allowsLoss
    ) { line in
      written.withLock { $0.append(line.value.text ?? "") }
      return .imported
    }
    let isAccepted = keepsSiblings || allowsLoss
    #expect(written.withLock { $0.joined() } == (isAccepted ? "12345" : "15"))
    #expect(result.saved == (isAccepted ? nil : "key,value\nb,2\nb,3\nb,4\n"))
    #expect(result.isComplete == isAccepted)
  }

  @Test(arguments: ["key,value\na,1\na,1\n", "A=1\nA=2\n", "key,value\na,1\nb,2\na,3\n"])
  func otherRepeatedKeysAreNoSiblings(text: String) async throws {
    #expect(try await run(text) { _ in .imported }.isComplete)
  }

  @Test func aTruncatedArrayReportsItsProgress() async throws {
    let result = try await run(#"[{"key":"a","value":"1"},{"ke"#) { _ in .imported }
    #expect(!result.isComplete && result.summary.contains("truncated"))
    #expect(result.summary.contains("\n1 record imported"))
  }

  @Test(arguments: [String.Encoding.utf8, .utf16LittleEndian, .utf16BigEndian])
  func aFileWithAByteOrderMarkSurvivesARoundTrip(_ encoding: String.Encoding) async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let lines = (1000..<2500).map { #"{"key":"k\#($0)","value":"é\u001b"}"# + "\n" }.joined()
    try ("\u{FEFF}" + lines).data(using: encoding)?.write(to: URL(fileURLWithPath: folder + "/in"))
    for words in [["import", folder + "/in"], ["export", folder + "/out"]] {
      #expect(await Kvctl.run(words + ["--endpoints", server.endpoint]) == .ok)
    }
    #expect(try String(contentsOfFile: folder + "/out", encoding: .utf8) == lines)
  }

  @Test func theClientsScanReadsAhead() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let client = try Client(endpoints: [server.endpoint])
    for number in 0..<200 { try await client.put("k\(number)", "v") }
    let before = server.shared.withLock { $0.requests }
    #expect(try await client.scan(pageSize: 2).reduce(0) { count, _ in count + 1 } == 200)
    #expect(server.shared.withLock { $0.requests } - before < 12)
    await client.close()
  }

  @Test func anExportNamesTheOtherKeyspaces() {
    #expect(TransferCommands.omissionNote(exported: "a", of: ["a"]) == nil)
    let note = TransferCommands.omissionNote(exported: "b", of: ["c", "b", "a"])
    #expect(note?.contains("not 'a', 'c';") == true)
    let many = TransferCommands.omissionNote(exported: "b", of: (0..<25).map { "k\($0)" })
    #expect(many?.contains("and 5 more") == true)
  }

  @Test func messagesEscapeControlCharacters() {
    var failures = ImportFailures()
    failures.begin(1)
    #expect(failures.end(1, nil, .init("a\u{1B}", isPermanent: true)) == [#"line 1: a\x1b"#])
  }
}

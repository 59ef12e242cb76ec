import Foundation
import JepsenHistory
import KVBase
import KVCommandLine
import TestSupport
import Testing

@testable import JepsenCluster
@testable import JepsenCrash
@testable import JepsenRun
@testable import JepsenSimulation
@testable import JepsenSupport

/// Tests the files and flags that users give to `jepsen-lite`.
@Suite(.ownProcess) final class HarnessInputTests {
  private let folder: String

  init() throws { folder = try #require(Scratch.make()) }
  deinit { Scratch.remove(folder) }

  /// The same text as different editors save it.
  private func encodings(of text: String) -> [[UInt8]] {
    let windows = text.replacing("\n", with: "\r\n")
    let units = Array("\u{FEFF}\(windows)".utf16)
    return [
      Array(text.utf8), Array(windows.utf8), Array("\u{FEFF}\(windows)".utf8),
      Array(text.replacing("\n", with: "\r").utf8), Array(text.dropLast().utf8),
      units.flatMap { [UInt8($0 & 255), UInt8($0 >> 8)] },
      units.flatMap { [UInt8($0 >> 8), UInt8($0 & 255)] },
    ]
  }

  @discardableResult
  private func write(_ bytes: some Sequence<UInt8>, to name: String) throws -> String {
    try Data(bytes).write(to: URL(filePath: "\(folder)/\(name)"))
    return "\(folder)/\(name)"
  }

  private func run(_ words: String...) throws -> RunArguments {
    try RunArguments(["--out", "x"] + words, readFile: RunCommand.read)
  }

  private func message(_ body: () throws -> Any?) -> String {
    do { return "accepted: \(String(describing: try body()))" } catch { return "\(error)" }
  }

  // MARK: Config files and schedules

  @Test func aConfigFileIsReadInEveryEncoding() throws {
    for bytes in encodings(of: "# weekly\nworkload = Counter # why\nnemesis = 'KILL-one'\n") {
      let parsed = try run("--config", write(bytes, to: "config"))
      #expect(parsed.workload == "counter" && parsed.nemeses == ["kill-one"])
    }
  }

  @Test func valuesOfAConfigFile() throws {
    let text = "bin = \"my #1 build\"\nrate = 5#slow\nseconds = 1m30s\nkeep-data = yes\n"
    let parsed = try run("--config", write(text.utf8, to: "config"))
    #expect(parsed.bin == "my #1 build" && parsed.rate == 5)
    #expect(parsed.seconds == 90 && parsed.keepsData)
    let home = try #require(Console.environment["HOME"])
    #expect(try run("--config", write("bin = ~/a#b".utf8, to: "config")).bin == "\(home)/a#b")
  }

  @Test func errorsInAConfigFileNameTheirCause() throws {
    for (bytes, cause) in [
      (Array("\nkeep-data = maybe".utf8), "line 2: invalid value 'maybe'"),
      (Array("bin =".utf8), "'bin' has no value"), (Array("bin = 'a".utf8), "quote"),
      (Array("a\u{1B}b = 1".utf8), "'a\\x1bb'"), (Array("bin = ".utf8) + [0xF6], "not valid UTF-8"),
    ] {
      #expect(message { try run("--config", write(bytes, to: "config")) }.contains(cause))
    }
  }

  @Test func aScheduleIsReadInEveryEncoding() throws {
    let text = "# two\nAt 3s: Pause N2 for 1 MIN#long\nat 1m30s: clock n1 by -2 s for 250ms\n"
    for bytes in encodings(of: text) {
      #expect(
        try run("--schedule", write(bytes, to: "faults")).faults.map(\.description) == [
          "at 3 s: pause n2 for 60 s", "at 90 s: clock n1 by -2000 ms for 0.25 s",
        ])
    }
  }

  @Test(arguments: ["n3", "n1->n2", "n1/n2,n3", "leader"])
  func aSlowLinkTakesTheTargetsOfACut(target: String) throws {
    for fault in ["slow 40 ms and 0 ms", "throttle 1000"] {
      let action = try FaultSchedule.parse("at 1 s: \(fault) on \(target) for 1 s")[0].action
      let cut = try FaultSchedule.parse("at 1 s: cut \(target) for 1 s")[0].action
      guard case .traffic(_, let scope?) = action else { return #expect(Bool(false)) }
      #expect(.partition(scope) == cut && action.scheduleText == "\(fault) on \(target)")
    }
  }

  @Test func aRateMayHaveAUnit() throws {
    for rate in ["65536", "64KiB", "64 KiB"] {
      let fault = try FaultSchedule.parse("at 1 s: throttle \(rate) for 1 s")[0]
      #expect(fault.action == .traffic(.throttle(bytesPerSecond: 65_536)))
    }
  }

  @Test(arguments: [
    "at 24 h: kill n1 for 1 s", "at 99999999999999999999 s: kill n1 for 1 s",
    "at -5 s: kill n1 for 1 s", "at 1 s: kill n1 for -1 s", "at 1 0s: kill n1 for 1 s",
    "at 1 s: slow 61 s for 1 s", "at 1 s: slow 0.5 ms for 1 s", "at 1 s: slow 5 for 1 s",
    "at 1 s: clock n1 by -25 h for 1 s", "at 1 s: throttle 2 GB for 1 s",
    "at 1 s: kill n99999999999999999999 for 1 s", "at 1 s: \u{1B}[2J for 1 s",
    "at 1 s: power-loss n1 for 1 s seed 18446744073709551616",
  ])
  func anInvalidScheduleIsRefusedInPrintableText(line: String) {
    let problem = #expect(throws: FaultSchedule.Problem.self) { try FaultSchedule.parse(line) }
    #expect(problem?.text.contains("\u{1B}") == false)
  }

  // MARK: Flags

  @Test func durationsSizesAndNamesInFlags() throws {
    let parsed = try run("--seconds", "1e2", "--timeout", "1001ms", "--plant", "VOTESTWICE")
    #expect(parsed.seconds == 100 && parsed.timeoutMilliseconds == 1001)
    #expect(parsed.plant == "votesTwice")
    let simulation = try SimulationArguments(["--seconds", "2m", "--profile", "AP"])
    #expect(simulation.seconds == 120 && simulation.profile == "ap")
    let crash = try CrashArguments(
      ["--down", "1.5s", "--limit", "700", "--value-bytes", "1KiB", "--scenario", "Wipe, TERM"])
    #expect(crash.downMilliseconds == 1500 && crash.limitMilliseconds == 700)
    #expect(crash.valueBytes == 1024 && crash.scenarios == [.wipe, .term])
    let name = SelfTestCatalogue.all[0].name
    let selfTest = try SelfTestArguments(["--only", name.uppercased(), "--limit", "5min"])
    #expect(selfTest.only == [name] && selfTest.limit == 300)
  }

  @Test func valuesOutOfRangeAreRefused() throws {
    for flag in ["--seconds=2d", "--seconds=nan", "--timeout=49ms", "--log-keep=much"] {
      #expect(throws: UsageError.self) { try run(flag) }
    }
    for flag in [
      "--seconds=\(UInt64.max)", "--seconds=1.5", "--jobs=\(UInt64.max)",
      "--seeds=0..\(UInt64.max)", "--faults=1:\(UInt64.max)",
    ] {
      #expect(throws: UsageError.self) { try SimulationArguments(["--replay=1", flag]) }
    }
    let system = try KVSystem(nodes: 3, settings: settingsWithEmptyProgram())
    let tooFew = try run("--workload", "transfers", "--keys", "1")
    #expect(RunPlan.problem(tooFew, system)?.contains("two accounts") == true)
    #expect(RunPlan.problem(try run("--out", "a\nb"), system)?.contains("'a\\nb'") == true)
  }

  private func settingsWithEmptyProgram() throws -> KVSystem.Settings {
    try FileManager.default.setAttributes(
      [.posixPermissions: 0o755], ofItemAtPath: write([], to: "kvnode"))
    var settings = KVSystem.Settings()
    settings.bin = folder
    return settings
  }

  // MARK: Run directories

  @Test(arguments: ["my run", "it's", "a \"b\" #c", " a  --seed 2 ", "$x`y`\\", "\"", "ü"])
  func aPathSurvivesTheMetadataFile(path: String) throws {
    let parsed = try RunArguments(["--bin", path, "--out", path, "--keep-data"]) { _ in nil }
    try write("\(parsed.command)\n".utf8, to: StoredRun.file)
    #expect(try StoredRun(folder: folder).arguments == parsed)
  }

  @Test(arguments: ["runs/a", "my  run", "it's", "a\\b", "a #b", "\"a\"b"])
  func unquotedPathsOfEarlierReleasesAreRead(path: String) throws {
    try write("at 2 s: cut n1 for 1 s\n".utf8, to: StoredRun.schedule)
    let text = "jepsen-lite run --schedule \(path) --seconds 9 --bin \(path) --out \(path)\n"
    try write(text.utf8, to: StoredRun.file)
    let stored = try StoredRun(folder: folder).arguments
    #expect(stored.bin == path && stored.out == path)
    #expect(stored.seconds == 9 && stored.faults.count == 1)
  }

  @Test func storedVerdictsAreReadInEveryEncoding() throws {
    var record = RunRecord(
      system: "", workload: "", nemeses: [], seed: 1, seconds: 1, rate: 1, clients: 1, nodes: 1,
      command: try run().command, startedAt: "")
    record.finalNanoseconds = 7
    record.liveVerdicts = ["strict", "lenient"].map {
      Verdict($0, .violated, method: "m", text: "a #b")
    }
    record.liveVerdicts[1].isGuaranteed = false
    for bytes in encodings(of: StoredRun.text(record)) {
      try write(bytes, to: StoredRun.file)
      let stored = try StoredRun(folder: folder)
      #expect(stored.finalNanoseconds == 7 && stored.liveVerdicts == record.liveVerdicts)
    }
    try write(StoredRun.text(record).replacing("\t", with: " ").utf8, to: StoredRun.file)
    #expect(message { try StoredRun(folder: folder) }.contains("line 3: expected a verdict"))
    try write(StoredRun.text(record).replacing("#", with: "\u{1B}").utf8, to: StoredRun.file)
    #expect(try StoredRun(folder: folder).liveVerdicts[0].text == "a \\x1bb")
  }

  // MARK: Commands of stage

  private func commands(_ chunks: [[UInt8]], isOneFile: Bool = true) throws -> [ConsoleCommand] {
    var splitter = CommandSplitter()
    splitter.isOneFile = isOneFile
    var lines = chunks.flatMap { splitter.lines(in: $0, isLast: false) }
    lines += splitter.lines(in: [], isLast: true)
    return try lines.compactMap { try ConsoleCommand($0.get(), nodes: 3) }
  }

  @Test func commandsAreReadInEveryEncoding() throws {
    for bytes in encodings(of: "Kill N2 # now\nwait 1m\nquit\n") {
      #expect(try commands(bytes.map { [$0] }) == [.kill([2]), .wait(milliseconds: 60_000), .quit])
    }
    let writers = encodings(of: "heal\n\n")
    #expect(try commands(writers, isOneFile: false) == writers.map { _ in .heal })
  }

  @Test func aCommandIsNeverShortenedOrRepaired() {
    let long = "kill n1" + String(repeating: " ", count: 1000) + "n2"
    for (bytes, cause) in [
      (Array(long.utf8), "longer than"), (Array("heal".utf8) + [0xF6], "not valid UTF-8"),
      (Array("slow n1 n2 5 ms".utf8), "one node"), (Array("cut n1 n1".utf8), "each node once"),
    ] {
      #expect(message { try commands([bytes]) }.contains(cause))
    }
  }

  @Test func aCrashReportRepeatsNoField() {
    var report = CrashReport(.sessions)
    report.times("first", "served", [1_000_000])
    report.times("second", "served", [2_000_000])
    #expect(report.json.line.ranges(of: "served_ms").count == 1)
    #expect(report.json["served_ms"] == .array([.number(2)]))
  }
}

import JepsenCluster
import JepsenHistory
import JepsenReport
import JepsenSupport
import KVBase
import KVCommandLine
import Testing

@testable import JepsenRun

@Suite struct ScenarioTests {
  private static let files = [
    "./mine": "# Mine.\u{1B}[2J\r\nrate = 7\r\nmode = ap # why\r\nat 2 s: cut n1 for 3 s",
    "./bad": "rate = 7\nat once", "./bin": "bin = x", "long": "seconds = 99\nlevel = one",
    "faults": "at 2 s: cut n1 for 3 s",
  ]
  private let read: RunArguments.FileReader = { path throws(UsageError) in
    if let text = Self.files[path] { return text }
    return try RunCommand.read(path)
  }

  private func run(_ text: String) throws -> RunArguments {
    try RunArguments(text.split(separator: " ").map(String.init), now: "now", readFile: read)
  }

  private func compare(_ text: String) throws -> ComparisonArguments {
    try ComparisonArguments(text.split(separator: " ").map(String.init), now: "now", readFile: read)
  }

  @Test func everyScenarioSuitsBothCommands() throws {
    let names = Scratch.names(in: try #require(Scenario.folder)).map { String($0.dropLast(4)) }
    #expect(names.count >= 8)
    for name in names {
      let parsed = try run(name)
      #expect(parsed.out == "runs/\(name)-now" && parsed.hasLocalClients)
      #expect(parsed.remarks.count == 1 && parsed.remarks[0].contains("Expect: "))
      let changes = MemberChanges(parsed)
      let abilities = ClusterCapabilities(
        nodes: changes.nodes, hasFramedLinks: true, usesFaultLibrary: true,
        changesMembers: !changes.all.isEmpty, usesTLS: false)
      #expect(NemesisCatalog.problem(with: parsed.faults, abilities) == nil)
      #expect(changes.problem == nil)
      let compared = try compare(name)
      #expect(compared.load.faults == parsed.faults)
      #expect(compared.command.hasPrefix("jepsen-lite compare \(name) "))
    }
  }

  @Test func flagsOverrideAScenarioAndTheStoredCommandDoesNotNeedIt() throws {
    let parsed = try run("./mine --rate 9 --out x")
    #expect(parsed.rate == 9 && parsed.mode == .ap && parsed.seconds == 15)
    #expect(parsed.remarks[0].hasPrefix("Mine.") && !parsed.remarks[0].utf8.contains(0x1B))
    #expect(parsed.shortCommand == "jepsen-lite run ./mine --rate=9")
    #expect(parsed.command.contains("--schedule x/schedule.txt --seconds 15 --rate 9"))
    #expect(try compare("./mine").load.rate == 7)
  }

  @Test func runTakesAPartitionAsCompareDoes() throws {
    let parsed = try run("--partition n2 --seconds 5")
    let other = try compare("--partition n2")
    #expect(parsed.faults.map(\.action) == other.load.faults.map(\.action) && parsed.seconds == 25)
    #expect(parsed.hasLocalClients && parsed.out == "runs/partition-now")
    #expect(try !run("--partition n2 --via http").hasLocalClients)
  }

  @Test(arguments: [
    ("nothing", "choose one of bridge, "), ("./bad", "line 2"), ("./bin", "can't set 'bin'"),
    ("bridge --partition n3", "only one of"), ("bridge --nemesis mix", "only one of"),
    ("bridge --schedule faults", "only one of"), ("bridge flapping", "unexpected argument"),
    ("--partition n4", "no node n4"),
  ])
  func bothCommandsRefuse(text: String, cause: String) {
    #expect(#expect(throws: UsageError.self) { try run(text) }?.description.contains(cause) == true)
    let error = #expect(throws: UsageError.self) { try compare(text) }
    #expect(error?.description.contains(cause) == true)
  }

  @Test(arguments: [
    (true, "bridge --rate 1 --rate=2", "--rate is given"), (true, "./mine --reads lease", "reads"),
    (true, "bridge --config long", "seconds (long, line 1)"),
    (true, "--out x --config long", "level (long, line 2)"),
    (false, "--seed 1 --seed 2", "--seed is given"), (false, "./mine", "mode (./mine, line 3)"),
    (false, "--schedule faults --seconds 4", "--seconds"), (false, "--nemesis none", "--nemesis"),
  ])
  func unusedInputGetsAWarning(isRun: Bool, text: String, subject: String) throws {
    let remarks = try isRun ? run(text).remarks : compare(text).load.remarks
    #expect(remarks.contains { $0.hasPrefix("warning: ") && $0.contains(subject) })
  }

  @Test(arguments: [
    ("cut n3", "3 isolated"), ("cut n1/n2", "1 partly cut, 2 partly cut"), ("kill n3", ""),
    ("cut n1->n3,n2->n3", "3 isolated"), ("flap n2 every 1 s", "2 partly cut"),
    ("cut n1/n2/n3", "1 isolated, 2 isolated, 3 isolated"),
  ])
  func onlyANodeWithoutAMajorityIsIsolated(fault: String, expected: String) throws {
    let action = try FaultSchedule.parse("at 1 s: \(fault) for 1 s")[0].action
    let found = NodeCuts.extents(of: action, among: [1, 2, 3])
    if expected == "3 isolated", case .partition(let partition) = action {
      #expect(partition.nodes(of: 3, leader: nil) == [3])
    }
    #expect(found.map { "\($0.node) \($0.extent.rawValue)" }.joined(separator: ", ") == expected)
  }

  @Test func eachSideIsPrintedWhenAFaultEnds() throws {
    let recorder = try Recorder(clock: RunClock(), file: nil)
    let lines = Locked([String]())
    let live = LiveReport(try run("bridge"), [("cp", recorder)]) { line in
      lines.withLock { $0.append(line) }
    }
    live.note(FaultNotice(isStart: true, text: "isolate n3", nodes: [3]))
    // Process 13 is client 2 after an unknown outcome.
    for process in [0, 1, 2, 13] {
      recorder.record(
        HistoryOperation(
          process: process, kind: .read, key: "k", startNanoseconds: 0, endNanoseconds: nil,
          outcome: process < 2 ? .ok : .unknown))
    }
    live.note(FaultNotice(isStart: false, text: "n3 isolated", nodes: [3]))
    let endings = ["starts: isolate n3", "at n1, n2: cp 2/2", "at n3: cp 0/2", "ends: n3 isolated"]
    let printed = lines.withLock { $0 }.suffix(4)
    #expect(printed.count == 4 && zip(printed, endings).allSatisfy { $0.hasSuffix($1) })
  }
}

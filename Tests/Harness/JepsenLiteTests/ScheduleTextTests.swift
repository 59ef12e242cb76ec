import Foundation
import TestSupport
import Testing

@testable import JepsenRun

@Suite struct ScheduleTextTests {
  private static let five = ClusterCapabilities(
    nodes: 5, hasFramedLinks: true, usesFaultLibrary: true)
  private static let names = NemesisCatalog.nemeses.map(\.name).filter { $0 != "none" }

  /// Every fault of a run can be replayed from its text.
  @Test(arguments: names) func everyFaultIsReadBackAsItWasWritten(_ name: String) throws {
    for seed in 1...20 as ClosedRange<UInt64> {
      let rounds = FaultSchedule.make([name], milliseconds: 60_000, seed: seed, Self.five)
      let faults = rounds.flatMap(\.plans).map { plan in
        ScheduledFault(
          startMilliseconds: plan.startMilliseconds, lengthMilliseconds: plan.lengthMilliseconds,
          action: plan.action.resolved(of: 5, leader: 2),
          seed: plan.action.isRandomized ? plan.seed : 1)
      }
      let text = faults.map { "\($0)\n" }.joined()
      #expect(try FaultSchedule.parse(text) == faults, "\(text)")
      #expect(!text.contains("leader") && NemesisCatalog.problem(with: faults, Self.five) == nil)
    }
  }

  @Test(arguments: names) func theScheduleOfAShortRunIsAccepted(_ name: String) {
    for milliseconds in [2_000, 4_000, 5_000] {
      for round in FaultSchedule.make([name], milliseconds: milliseconds, seed: 1, Self.five) {
        #expect(
          round.plans.allSatisfy { $0.startMilliseconds >= FaultSchedule.minimumStartMilliseconds })
      }
    }
  }

  /// Resolving a fault against the current leader names the same victims that it would have hit.
  @Test(arguments: names) func aResolvedFaultHitsTheSameNodes(_ name: String) {
    for seed in 1...20 as ClosedRange<UInt64> {
      for plan in FaultSchedule.make([name], milliseconds: 60_000, seed: seed, Self.five)
        .flatMap(\.plans)
      {
        let resolved = plan.action.resolved(of: 5, leader: 4)
        switch (plan.action, resolved) {
        case (.partition(let one), .partition(let other)),
          (.flapping(let one, _), .flapping(let other, _)):
          #expect(one.cuts(nodes: 5, leader: 4) == other.cuts(nodes: 5, leader: nil))
        default:
          #expect(
            plan.action.choice?.nodes(of: 5, leader: 4)
              == resolved.choice?.nodes(of: 5, leader: nil))
        }
      }
    }
  }

  @Test func handWrittenSchedulesAreParsed() throws {
    let faults = try FaultSchedule.parse(
      """
      # a long one
      at 10 s: cut n3 for 1 min
      at 1.25s: cut n1->n2 for 250 ms   # one way

      at 12 s: kill leader for 3 s
      at 13 s: cut n1,n2/n3 for 3 s
      """)
    #expect(faults.map(\.startMilliseconds) == [10_000, 1_250, 12_000, 13_000])
    #expect(faults.map(\.lengthMilliseconds) == [60_000, 250, 3_000, 3_000])
    #expect(faults[0].action == .partition(.isolate(.explicit([3]))))
    #expect(faults[1].action == .partition(.links([NodeLink(from: 1, to: 2)])))
    #expect(faults[2].action == .kill(.leader) && faults[2].plan.nemesis == "kill")
    #expect(faults[3].action == .partition(.groups([[1, 2], [3]])))
  }

  @Test(arguments: [
    ("", "no fault"), ("cut n3 for 5 s", "must start with 'at'"),
    ("at 10: cut n3 for 5 s", "invalid time"),
    ("at 0 s: cut n3 for 5 s", "can't start before 1 s"),
    ("at 5 s: cut 3 for 5 s", "invalid node list"),
    ("at 5 s: cut n3", "expected 'for'"),
    ("at 5 s: cut n3 for 0 s", "duration must be greater than zero"),
    ("at 5 s: burn n3 for 1 s", "unknown fault type 'burn'"),
    ("at 5 s: cut n1->n1 for 1 s", "invalid link"),
    ("at 5 s: cut n1/n1 for 1 s", "invalid node groups"),
    ("at 5 s: kill n1 for 5 s now", "unexpected text"),
    ("at 5 s: throttle many for 5 s", "not a whole number"),
    ("at 5 s: clock n1 for 5 s", "clock n1 by 5000 ms for 5 s"),
    ("at 5 kg: cut n1 for 5 s", "'5 kg'"), ("at 5 s: cut n1 for 5 s.", "invalid time '5 s.'"),
  ])
  func errorsInAScheduleAreReported(_ text: String, _ what: String) {
    let problem = #expect(throws: FaultSchedule.Problem.self) { try FaultSchedule.parse(text) }
    #expect(problem?.text.contains(what) == true, "\(problem?.text ?? "")")
  }

  @Test func everyActionHasAnExample() throws {
    for (scheduleText, _) in FaultAction.examples {
      let faults = try FaultSchedule.parse("at 10 s: \(scheduleText) for 5 s")
      #expect(faults.count == 1)
      #expect(
        scheduleText.contains("leader") || faults[0].action.scheduleText.hasPrefix(scheduleText),
        "\(scheduleText)")
    }
    // Every action that a run can write has an example.
    for name in Self.names {
      let plans = FaultSchedule.make([name], milliseconds: 60_000, seed: 1, Self.five)
        .flatMap(\.plans)
      for plan in plans {
        let verb = plan.action.resolved(of: 5, leader: 1).scheduleText.prefix { $0 != " " }
        #expect(FaultAction.example(of: verb) != nil, "\(name): \(verb)")
      }
    }
    let readme = try String(contentsOfFile: Self.readme, encoding: .utf8)
    for (order, text) in FaultAction.examples {
      #expect(readme.contains("| `\(order)` | \(text) |"), "\(order)")
    }
  }

  private static let readme = Repository.url(of: "Jepsen-lite/docs/schedules.md").path

  @Test func impossibleFaultsAreRefused() throws {
    let three = ClusterCapabilities(nodes: 3, hasFramedLinks: false, usesFaultLibrary: false)
    for (text, what) in [
      ("kill n4", "no node n4"), ("cut n1->n5", "no node n5"), ("power-loss n1", "fault library"),
      ("duplicate 10", "frames"), ("cut n1,n2,n3", "cuts no links"), ("cut n9", "no node n9"),
    ] {
      let faults = try FaultSchedule.parse("at 5 s: \(text) for 5 s")
      #expect(NemesisCatalog.problem(with: faults, three)?.contains(what) == true, "\(text)")
    }
  }

  // MARK: Shrinking

  private func faults(_ count: Int) -> [ScheduledFault] {
    (1...count).map {
      ScheduledFault(
        startMilliseconds: 1000 * $0, lengthMilliseconds: 1000, action: .kill(.explicit([$0])))
    }
  }

  /// The failure needs both the second and the fifth fault, and occurs only in every third run.
  @Test func onlyFaultsThatMatterAreLeft() {
    var shrinker = ScheduleShrinker(faults: faults(6))
    var runs = 0
    while let candidate = shrinker.next() {
      runs += 1
      let starts = candidate.map(\.startMilliseconds)
      shrinker.recordResult(
        isViolated: starts.contains(2000) && starts.contains(5000) && runs.isMultiple(of: 3))
    }
    #expect(shrinker.faults.map(\.startMilliseconds) == [2000, 5000])
  }

  @Test func aReplayIsComparedWithItsRun() {
    var done = faults(3)
    done[1].startMilliseconds += 40
    #expect(ReplayCommand.difference(faults(3), done).contains("by at most 40 ms"))
    done[2].action = .kill(.explicit([1]))
    #expect(ReplayCommand.difference(faults(3), done).contains("the faults differed"))
  }
}

@Suite struct StageCommandTests {
  private func order(_ line: String) throws -> ConsoleCommand? {
    try ConsoleCommand(line, nodes: 3)
  }

  @Test func commandsAreParsed() throws {
    #expect(try order("cut n3") == .cut(.isolate(.explicit([3]))))
    #expect(try order("cut n1 n2") == .cut(.groups([[1], [2]])))
    #expect(try order("cut n1->n2") == .cut(.links([NodeLink(from: 1, to: 2)])))
    #expect(try order("slow 100 ms") == .slow(node: nil, milliseconds: 100))
    #expect(try order("slow n2 1 s") == .slow(node: 2, milliseconds: 1000))
    #expect(try order("kill n2 n3") == .kill([2, 3]) && order("start n2") == .start([2]))
    #expect(try order("  # nothing") == nil && order("") == nil)
    #expect(try order("quit") == .quit && order("heal") == .heal)
  }

  @Test(arguments: [
    "cut", "cut n4", "kill 2", "kill n2 now", "melt n1", "slow", "heal n1", "cut n1 n7",
    "cut leader", "kill leader",
  ])
  func invalidCommandsAreRefusedWithAMessage(_ line: String) {
    let problem = #expect(throws: FaultSchedule.Problem.self) { try order(line) }
    #expect(problem?.text.isEmpty == false)
  }

  @Test func helpFitsTheScreen() {
    for line in ConsoleCommand.overview.split(separator: "\n") {
      #expect(line.count <= 78, "\(line)")
    }
  }
}

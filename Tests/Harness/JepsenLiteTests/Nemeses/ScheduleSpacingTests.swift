import KVBase
import Testing

@testable import JepsenRun

/// Schedules, flags and the commands of `stage` mean the same with any spacing.
@Suite struct ScheduleSpacingTests {
  /// Replaces each space with random whitespace, and may add some around each punctuation mark.
  private func respaced(_ text: String, _ random: inout SeededRandom) -> String {
    let spaces = [" ", "  ", "\t", " \t ", "\u{A0}", "\u{202F}"]
    func space() -> String { spaces[Int(random.below(UInt64(spaces.count)))] }
    func optionalSpace() -> String { random.chance(1, in: 2) ? space() : "" }
    var result = optionalSpace()
    for (character, next) in zip(text, text.dropFirst() + " ") {
      if ",/:>".contains(character) {
        result += optionalSpace() + String(character) + optionalSpace()
      } else if character == "-", next == ">" {
        result += optionalSpace() + "-"
      } else {
        result += character == " " ? space() : String(character)
      }
    }
    return result + optionalSpace()
  }

  @Test func schedules() throws {
    var random = SeededRandom(seed: 1)
    let faults = FaultAction.examples.map(\.0) + ["cut n1,n2/n3", "slow 5 ms on n1/n2,n3"]
    for fault in faults {
      let line = "at 10 s: \(fault) for 5 s seed 7"
      let clean = try FaultSchedule.parse(line)
      for _ in 0..<10 {
        let text = respaced(line, &random)
        #expect(try FaultSchedule.parse(text) == clean, "\(text)")
      }
    }
  }

  @Test(arguments: ["cut n1->n2,n2->n3", "cut n1,n2/n3", "cut n1,n2 n3", "kill n1,n2", "wait 5 s"])
  func commandsOfStage(_ line: String) throws {
    var random = SeededRandom(seed: 2)
    let clean = try ConsoleCommand(line, nodes: 3)
    for _ in 0..<20 {
      let text = respaced(line, &random)
      #expect(try ConsoleCommand(text, nodes: 3) == clean, "\(text)")
    }
  }

  @Test(arguments: [
    (["--partition"], "n1,n2"), (["--partition"], "n1,n2/n3"),
    (["--nemesis", "partition", "--groups"], "n1,n2/n3"),
  ])
  func flags(_ flags: [String], _ value: String) throws {
    func parse(_ value: String) throws -> RunArguments {
      try RunArguments(["--out", "x"] + flags + [value]) { _ in nil }
    }
    var random = SeededRandom(seed: 3)
    let clean = try parse(value)
    for _ in 0..<20 {
      let text = respaced(value, &random)
      let parsed = try parse(text)
      #expect(parsed.faults == clean.faults && parsed.groups == clean.groups, "\(text)")
    }
  }

  @Test(arguments: ["-1m30s", "-1m 30s", "- 1 min 30 s", "-1m30 s"])
  func thePartsOfATimeMayBeSeparate(_ time: String) throws {
    let fault = try FaultSchedule.parse("at 1 min 5 s : clock n1 by \(time) for 2 s 500 ms")[0]
    #expect(fault.description == "at 65 s: clock n1 by -90000 ms for 2.5 s")
  }

  /// A space never joins two numbers, and never stands for a comma.
  @Test(arguments: [
    "kill n1 n2 for 1 s", "kill n1 2 for 1 s", "kill n1, for 1 s", "cut n1 -> for 1 s",
    "kill n1 for 1 0 s", "kill n1 for 1 s 5 s", "kill n1 for 1 min 5", "throttle 1, 000 for 1 s",
  ])
  func anAmbiguousLineIsRefused(_ fault: String) {
    #expect(throws: FaultSchedule.Problem.self) { try FaultSchedule.parse("at 1 s: \(fault)") }
  }
}

import Foundation
import KVBase
import TestSupport
import Testing

@testable import JepsenFaults

/// Power losses that keep part of the unsynced data.
@Suite(.ownProcess) struct TornWriteTests {
  /// Writes ten durable blocks and ten unsynced ones, and returns the result of a power loss.
  private func leftover(_ mode: PowerLoss.Mode, seed: UInt64) throws -> (String, PowerLossReport) {
    let rig = try Rig()
    let probe = try rig.start()
    try probe.does(
      "open 1 \(rig.path("a")) c", "sync-directory \(rig.root)", "write 1 D 5000", "sync 1")
    for letter in "abcdefghij" { try probe.does("write 1 \(letter) 500") }
    let report = try rig.powerLoss(mode, seed: seed)
    return (try #require(rig.text("a")), report)
  }

  @Test func writesBeforeTheTearAreCompleteAndLaterOnesAreLost() throws {
    let whole = "abcdefghij".reduce("") { $0 + String(repeating: $1, count: 500) }
    var lengths: Set<Int> = []
    for seed in 1...12 {
      let (text, report) = try leftover(.tornTail, seed: UInt64(seed))
      #expect(text.hasPrefix(String(repeating: "D", count: 5000)))
      // The file contains zeros if its length is durable and its bytes are not.
      let tail = text.dropFirst(5000).split(separator: "\0").first ?? ""
      #expect(whole.hasPrefix(tail))
      #expect(report.bytesDropped == 5000 - tail.utf8.count)
      #expect(report.pendingWrites == 10)
      lengths.insert(tail.utf8.count)
    }
    #expect(lengths.count > 3, "\(lengths)")
    #expect(lengths.contains { $0 % 500 != 0 }, "\(lengths)")
  }

  @Test func reorderedSectorsSurviveIndependently() throws {
    var holes = 0
    for seed in 1...6 {
      let (text, report) = try leftover(.reordered, seed: UInt64(seed))
      #expect(text.hasPrefix(String(repeating: "D", count: 5000)))
      #expect(report.bytesDropped > 0)
      if text.dropFirst(5000).contains("\0") { holes += 1 }
    }
    #expect(holes > 0)
  }

  @Test(arguments: [PowerLoss.Mode.tornTail, .reordered])
  func aSingleWriteSurvivesOnlyInOtherFiles(mode: PowerLoss.Mode) throws {
    var survivors: Set<String> = []
    for seed: UInt64 in 1...8 {
      let rig = try Rig()
      try rig.start().does(
        "open 1 \(rig.path("a")) c", "open 2 \(rig.path("b")) c", "sync-directory \(rig.root)",
        "write 1 x 3", "write 2 x 3")
      _ = try rig.powerLoss(mode, seed: seed, mustLose: "a")
      survivors.formUnion(rig.names.filter { rig.text($0) == "xxx" })
    }
    #expect(survivors == ["b"])
  }

  @Test func oneSeedGivesOneResult() throws {
    for mode in PowerLoss.Mode.allCases {
      let (first, _) = try leftover(mode, seed: 7)
      let (second, _) = try leftover(mode, seed: 7)
      #expect(first == second)
    }
  }

  /// Randomly changes and syncs one file. Afterwards it must have the contents of its last sync.
  @Test(arguments: 1...6 as ClosedRange<UInt64>)
  func losingAllUnsyncedDataRestoresTheLastSync(_ seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    let rig = try Rig()
    let probe = try rig.start()
    try probe.does("open 1 \(rig.path("a")) c", "sync-directory \(rig.root)")
    var synced = ""
    for step in 0..<300 {
      let letter = ["p", "q", "r", "s", "t"][Int(random.below(5))]
      let line =
        switch random.below(10) {
        case 0: "truncate 1 \(random.below(3000))"
        case 1: "sync 1"
        case 2: "datasync 1"
        case 3: "write 1 \(letter) \(1 + random.below(900))"
        case 4: "allocate 1 \(random.below(2000)) \(1 + random.below(900))"
        case 5: "writev 1 \(letter) \(2 + random.below(300))"
        default: "pwrite 1 \(random.below(3000)) \(letter) \(1 + random.below(700))"
        }
      try probe.does(line)
      if line.contains("sync") { synced = try #require(rig.text("a"), "step \(step)") }
    }
    _ = try rig.powerLoss()
    #expect(rig.text("a") == synced)
  }

  /// The library's bookkeeping stays correct if several threads write and sync one file.
  @Test func concurrentWritesAndSyncsAreTracked() throws {
    let rig = try Rig()
    let probe = try rig.start()
    try probe.does("open 1 \(rig.path("a")) c", "sync-directory \(rig.root)")
    #expect(try probe.say("threads 1 4 200") == "ok 0")
    try probe.does("sync 1")
    let whole = try #require(rig.text("a"))
    try probe.does("threads 1 8 40")
    let report = try rig.powerLoss()
    let text = try #require(rig.text("a"))
    #expect(text.utf8.count == whole.utf8.count)
    #expect(report.caveats.isEmpty)
    // Each range has either its old or its new contents, and never a mixture.
    let bytes = Array(text.utf8)
    for start in stride(from: 0, to: bytes.count, by: 64) {
      #expect(Set(bytes[start..<start + 64]).count == 1)
    }
  }

  /// Appends that are never synced, such as those to a program's own log, do not fill the journal.
  @Test func aLongLogTakesLittleOfTheJournal() throws {
    let rig = try Rig(journalBytes: 64 << 10)
    let probe = try rig.start()
    try probe.does(
      "open 1 \(rig.path("log")) ca", "open 2 \(rig.path("a")) c", "sync-directory \(rig.root)",
      "write 2 x 100", "sync 2")
    for _ in 0..<2000 { try probe.does("write 1 l 50") }
    for _ in 0..<2000 { try probe.does("pwrite 2 0 y 100", "sync 2") }
    let report = try rig.powerLoss()
    #expect(rig.text("log") == "")
    #expect(rig.text("a") == String(repeating: "y", count: 100))
    #expect(report.bytesDropped == 100_000)
    #expect(report.caveats.isEmpty)
    #expect(rig.handle.counters.compactions > 0)
  }
}

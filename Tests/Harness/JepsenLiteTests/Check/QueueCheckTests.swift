import JepsenHistory
import Testing

@testable import JepsenRun

@Suite struct QueueCheckTests {
  /// Checks a history of words. `+a` pushes a job, `-a` pops it, and `-` finds the queue empty. The
  /// suffix `?` marks an unknown outcome, `!` a refusal, and `~` an operation that overlaps the
  /// next one. `wait` lets the time for redelivery pass.
  private func check(_ words: String, redelivers: Bool) -> Verdict {
    var history: [HistoryOperation] = []
    var now: UInt64 = 0
    for word in words.split(separator: " ") {
      now += word == "wait" ? QueueCheck.redeliveryNanoseconds : 10
      guard word != "wait" else { continue }
      let job = String(word.filter(\.isLetter))
      history.append(
        HistoryOperation(
          process: history.count, kind: word.first == "+" ? .push : .pop, key: "q",
          value: job.isEmpty ? nil : .text(job), startNanoseconds: now,
          endNanoseconds: word.last == "?" ? nil : now + (word.last == "~" ? 10 : 1),
          outcome: word.last == "?" ? .unknown : word.last == "!" ? .refused("TRYAGAIN") : .ok))
    }
    return QueueCheck.verdict(history, redelivers: redelivers, finalFrom: 0)
  }

  @Test(arguments: [
    ("+a +b -a -b -", false, "2 jobs were delivered"),
    ("+a~ +b -b -a", false, "2 jobs"), ("+a +b -b~ -a", false, "2 jobs"),
    ("+a? +b -b -a", false, "2 jobs"), ("+a? +b! +c -c -", false, "1 jobs"),
    ("-a~ +a", false, "1 jobs"), ("+a~ - -a", false, "1 jobs"),
    ("-? +a +b -b +c -? -", false, "took 2"), ("+a +b -b~ -?", false, "took 1"),
    ("+a +b -? -b - -a -b", true, "with 1 duplicates"),
  ])
  func legalHistoriesPass(words: String, redelivers: Bool, text: String) {
    let verdict = check(words, redelivers: redelivers)
    #expect(verdict.status == .passed && verdict.text.contains(text), "\(verdict.text)")
  }

  @Test(arguments: [
    ("+a -b", false, "unexpected"), ("+a! -a", false, "unexpected"), ("-a +a", false, "unexpected"),
    ("+a -a -b", true, "unexpected"), ("+a -a -a", false, "doubled"),
    ("+a +b -b -a", false, "reordered"), ("+a +b? -b -a", false, "reordered"),
    ("+a +b +c -a -c -b -", false, "reordered"), ("+a - -a", false, "hidden"),
    ("+a -", false, "lost"), ("+a +b -b", false, "lost"), ("+a -! -", false, "lost"),
    ("+a +b -? -", false, "lost"), ("+a +b -b -? -", false, "lost"),
    ("+a -? wait -", true, "lost"),
  ])
  func anomaliesAreFound(words: String, redelivers: Bool, anomaly: String) {
    let verdict = check(words, redelivers: redelivers)
    #expect(verdict.status == .violated && verdict.text.hasPrefix(anomaly), "\(verdict.text)")
    #expect(verdict.witness?.operations.isEmpty == false)
  }

  @Test(arguments: [
    ("+a! -", false), ("+a +b -a", false), ("+a +b -b -", true), ("+a +b -b wait -? -", true),
  ])
  func anIdleOrUndrainedQueueIsInvalid(words: String, redelivers: Bool) {
    #expect(check(words, redelivers: redelivers).status == .invalid)
  }
}

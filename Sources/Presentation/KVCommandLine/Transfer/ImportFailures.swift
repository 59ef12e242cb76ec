internal import KVText

/// Tracks the records of an import that fail. It reports failures in input order and collects the
/// text of the failed records so that they can be imported again.
///
/// Call `begin` for each record with increasing numbers, and then `end` once per record in any
/// order.
package struct ImportFailures: Sendable {
  package struct Problem: Hashable, Sendable {
    package var text: String
    /// Whether the failure is permanent, so that the line must be corrected before a retry.
    package var isPermanent: Bool
    /// The record's position in the input, or `nil` if the record's number is its line.
    package var place: String?

    package init(_ text: String, isPermanent: Bool, place: String? = nil) {
      self.text = text
      self.isPermanent = isPermanent
      self.place = place
    }
  }

  /// An input line whose result has not been reported yet, because that line or an earlier one is
  /// still being imported.
  private struct Entry {
    var number: Int
    var end: (line: [UInt8]?, problem: Problem?)?

    var bytes: Int { (end?.line?.count ?? 0) + (end?.problem?.text.utf8.count ?? 0) }
  }

  private var entries: [Entry] = []
  /// The index of the first entry that has not been reported.
  private var first = 0
  package private(set) var count = 0
  /// The number of permanent failures, which are included in `count`.
  private var permanentCount = 0
  /// The lines to save for a retry that `takeLines` has not returned yet.
  private(set) var lines: [[UInt8]] = []
  /// The number of lines that were offered for a retry. Only the first `maximumKept` are kept.
  private var retryCount = 0
  /// The size of the failed lines and messages that wait for an earlier line's result.
  package private(set) var waitingBytes = 0

  private static let maximumShown = 10
  package static let maximumKept = 1_000_000

  package init() {}

  /// Whether more lines were offered for a retry than are kept.
  package var isOverLimit: Bool { retryCount > Self.maximumKept }

  package mutating func begin(_ number: Int) { entries.append(Entry(number: number)) }

  /// Records the result of importing line `number`. `problem` is `nil` if the line did not fail.
  /// `isRetried` keeps a line for the retry although it did not fail.
  /// Returns the error messages that can be printed now; messages are held back until all earlier
  /// lines have finished.
  package mutating func end(
    _ number: Int, _ line: [UInt8]?, _ problem: Problem?, isRetried: Bool = false
  ) -> [String] {
    let at = position(of: number)
    precondition(
      at < entries.count && entries[at].number == number,
      "a result was reported for input line \(number), but the import of that line was never "
        + "started (\(entries.count - first) lines are pending)")
    entries[at].end = (problem != nil || isRetried ? line : nil, problem)
    waitingBytes += entries[at].bytes
    var output: [String] = []
    while first < entries.count, let end = entries[first].end {
      if let problem = end.problem { output += fail(entries[first].number, problem) }
      if let line = end.line {
        retryCount += 1
        if retryCount <= Self.maximumKept { lines.append(line) }
      }
      waitingBytes -= entries[first].bytes
      entries[first].end = nil
      first += 1
    }
    if first > entries.count / 2 {
      entries.removeFirst(first)
      first = 0
    }
    return output
  }

  /// Removes and returns the lines to save for a retry, in input order.
  package mutating func takeLines() -> [[UInt8]] {
    defer { lines = [] }
    return lines
  }

  /// Returns the index of the first entry whose line number is at least `number`, by binary search.
  private func position(of number: Int) -> Int {
    var low = first
    var high = entries.count
    while low < high {
      let middle = (low + high) / 2
      if entries[middle].number < number { low = middle + 1 } else { high = middle }
    }
    return low
  }

  private mutating func fail(_ number: Int, _ problem: Problem) -> [String] {
    count += 1
    permanentCount += problem.isPermanent ? 1 : 0
    if count <= Self.maximumShown {
      return ["\(problem.place ?? "line \(number)"): \(problem.text.escaped)"]
    }
    return count == Self.maximumShown + 1 ? ["further failures are not shown"] : []
  }

  /// Returns the part of the import summary that covers failures. `path` is the file with the
  /// failed lines, and `command` is the command line that imports that file. `isSaveRequested`
  /// is whether the lines should have been saved, and `isRepeatable` whether a repetition is safe.
  package func summary(
    path: String?, command: String, isSaveRequested: Bool = false, isRepeatable: Bool = true
  ) -> String {
    let again: String = isRepeatable ? ", so import the whole input again" : ""
    guard count > 0 else { return "" }
    let failed = ", \(Measure.grouped(count)) failed"
    guard retryCount > 0 else { return failed }
    guard !isOverLimit else {
      return failed + "; too many to save them all" + again
    }
    guard let path else {
      guard isSaveRequested else { return failed + "; use --failures FILE to save failed lines" }
      return failed + "; the failed lines were not saved" + again
    }
    switch permanentCount {
    case 0: return failed + "; retry the failed lines with '\(command)'"
    case count:
      return failed + "; correct the failed lines in \(path), then retry with '\(command)'"
    default:
      return failed
        + "; \(permanentCount) of them must be corrected in \(path) before you retry the failed"
        + " lines with '\(command)'"
    }
  }

  /// Returns the first of `path`, `path-2`, `path-3` and so on that does not exist, so that the
  /// failures of an earlier import are never overwritten.
  package static func unusedPath(_ path: String, exists: (String) -> Bool) -> String {
    var number = 1
    var name = path
    while exists(name) {
      number += 1
      name = "\(path)-\(number)"
    }
    return name
  }
}

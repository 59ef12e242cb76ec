/// Checks prefix scans.
///
/// A `scan` has the prefix in `key`. Its `value` is a sorted `.list` of the keys found; absent
/// means no keys. `write`, `delete` and `cas` act on single keys.
///
/// A scan must return keys in order, without duplicates, and only under its prefix. In addition:
///
/// - It must return a key if a write of that key ended before the scan started, and no delete can
///   lie between the two. That is, every delete ended before the write started, or started after
///   the scan ended.
/// - It must omit a key if the same holds with writes and deletes swapped, or if no write of the
///   key started before the scan ended.
///
/// Any other key may or may not be returned: a scan is not required to be an atomic snapshot.
enum ScanModel {
  static let name = "scans"
  private static let method = "comparison with the writes and deletes"

  /// The writes or the deletes of one key, indexed for queries by time.
  private struct Times {
    /// All operations, sorted by start time. `sort()` turns `end` into a running maximum over the
    /// entries so far. An unknown outcome has the end time `UInt64.max`.
    var starts: [(start: UInt64, end: UInt64, source: Int)] = []
    /// Operations with known outcomes, sorted by end time. `sort()` turns `start` into a running
    /// maximum over the entries so far.
    var ends: [(end: UInt64, start: UInt64, source: Int)] = []

    mutating func sort() {
      starts.sort { ($0.start, $0.source) < ($1.start, $1.source) }
      ends.sort { ($0.end, $0.source) < ($1.end, $1.source) }
      for position in starts.indices.dropFirst()
      where starts[position - 1].end > starts[position].end {
        starts[position].end = starts[position - 1].end
        starts[position].source = starts[position - 1].source
      }
      for position in ends.indices.dropFirst() where ends[position - 1].start > ends[position].start
      {
        ends[position].start = ends[position - 1].start
        ends[position].source = ends[position - 1].source
      }
    }

    /// Returns the latest end among the operations that started at or before `time`.
    func latestEnd(begunBy time: UInt64) -> UInt64? {
      let count = starts.countSorted { $0.start <= time }
      return count == 0 ? nil : starts[count - 1].end
    }

    /// Among the operations that definitely took effect before `time`, returns the last to start.
    func last(endedBefore time: UInt64) -> (start: UInt64, source: Int)? {
      let count = ends.countSorted { $0.end < time }
      return count == 0 ? nil : (ends[count - 1].start, ends[count - 1].source)
    }
  }

  private struct Key {
    var name: String
    var writes = Times()
    var deletes = Times()
  }

  static func check(_ history: [HistoryOperation]) -> Verdict {
    let keys = keys(of: history)
    var scans = 0
    for position in history.indices
    where history[position].kind == .scan && history[position].outcome == .ok {
      scans += 1
      if let finding = check(history, position, keys) {
        return ModelOutcome.verdict(name, history, key: history[position].key, finding, method)
      }
    }
    guard scans > 0 else {
      return Verdict(
        name, .invalid, method: method, text: "No scan succeeded, so nothing was checked.")
    }
    return Verdict(
      name, .passed, method: method,
      text: "\(scans) scans over \(keys.count) keys: no key was missing or unexpected.")
  }

  /// Collects the writes and deletes of each key. The result is sorted by key, in byte order.
  private static func keys(of history: [HistoryOperation]) -> [Key] {
    var numbers: [ExactText: Int] = [:]
    var keys: [Key] = []
    for position in history.indices where history[position].mayHaveHappened {
      let kind = history[position].kind
      guard kind == .write || kind == .delete || kind == .cas else { continue }
      let exact = ExactText(history[position].key)
      let number = numbers[exact] ?? keys.count
      if number == keys.count {
        numbers[exact] = number
        keys.append(Key(name: history[position].key))
      }
      // Writing an absent value is a delete.
      let isDelete = kind == .delete || history[position].value == nil
      let start = history[position].startNanoseconds
      let end = history[position].knownEnd
      func note(_ times: inout Times) {
        times.starts.append((start, end ?? UInt64.max, position))
        if let end { times.ends.append((end, start, position)) }
      }
      if isDelete { note(&keys[number].deletes) } else { note(&keys[number].writes) }
    }
    for number in keys.indices {
      keys[number].writes.sort()
      keys[number].deletes.sort()
    }
    return keys.sorted { precedes($0.name, $1.name) }
  }

  private static func precedes(_ one: String, _ other: String) -> Bool {
    one.utf8.lexicographicallyPrecedes(other.utf8)
  }

  private static func check(
    _ history: [HistoryOperation], _ position: Int, _ keys: [Key]
  ) -> ModelFinding? {
    let scan = history[position]
    func finding(_ text: String, _ others: [Int] = []) -> ModelFinding {
      ModelFinding(text: text, operations: [position] + others)
    }
    guard let elements = scan.elements else { return finding("a scan did not return a list") }
    let found = elements.map { $0.text ?? $0.json }
    for (one, other) in zip(found, found.dropFirst()) where !precedes(one, other) {
      return finding(
        one.hasSameBytes(as: other)
          ? "a scan returned key \(one) twice"
          : "a scan returned key \(other) out of order, after key \(one)")
    }
    if let outside = found.first(where: { !$0.utf8.starts(with: scan.key.utf8) }) {
      return finding(
        "a scan of prefix \(scan.key) returned key \(outside), which lacks that prefix")
    }
    let start = scan.startNanoseconds
    let end = scan.endNanoseconds ?? UInt64.max
    var next = 0
    for key in keys where key.name.utf8.starts(with: scan.key.utf8) {
      if next < found.count && precedes(found[next], key.name) {
        return finding("a scan returned key \(found[next]), which was never written")
      }
      if next < found.count && found[next].hasSameBytes(as: key.name) {
        next += 1
        if let why = surelyAbsent(key, start, end) {
          return finding("a scan returned key \(key.name), which was \(why.text)", why.sources)
        }
      } else if let write = surelyPresent(key, start, end) {
        return finding(
          "a scan missed key \(key.name), which was written before the scan and not deleted",
          [write])
      }
    }
    return next < found.count
      ? finding("a scan returned key \(found[next]), which was never written") : nil
  }

  private static func surelyPresent(_ key: Key, _ start: UInt64, _ end: UInt64) -> Int? {
    guard let write = key.writes.last(endedBefore: start) else { return nil }
    guard let deleted = key.deletes.latestEnd(begunBy: end) else { return write.source }
    return deleted < write.start ? write.source : nil
  }

  private static func surelyAbsent(
    _ key: Key, _ start: UInt64, _ end: UInt64
  ) -> (text: String, sources: [Int])? {
    guard let written = key.writes.latestEnd(begunBy: end) else {
      return (
        "not written before the scan ended", key.writes.starts.first.map { [$0.source] } ?? []
      )
    }
    guard let delete = key.deletes.last(endedBefore: start), written < delete.start else {
      return nil
    }
    return ("deleted before the scan started", [delete.source])
  }
}

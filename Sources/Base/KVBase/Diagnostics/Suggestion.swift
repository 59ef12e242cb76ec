/// Finds "did you mean" suggestions for mistyped names.
package enum Suggestion {
  /// Longer names are not compared, because a comparison takes quadratic time.
  private static let longestName = 64

  /// Returns a suffix such as `: did you mean --x?`, or an empty string if no name is similar.
  package static func sentence(
    for written: String, among known: [String], prefix: String = ""
  ) -> String {
    nearest(to: written, among: known).map { ": did you mean \(prefix)\($0)?" } ?? ""
  }

  /// Returns the known name with the smallest edit distance, if it is close enough to suggest a
  /// typo. A prefix of three or more characters counts as one edit.
  package static func nearest(to written: String, among known: [String]) -> String? {
    guard written.utf8.count <= longestName else { return nil }
    var best: (distance: Int, name: String)?
    let typed = Array(written)
    for name in known where name.utf8.count <= longestName {
      let isStart = typed.count >= 3 && name.hasPrefix(written)
      guard isStart || abs(name.count - typed.count) <= 3 else { continue }
      let distance = isStart ? 1 : edits(from: typed, to: Array(name))
      guard distance <= max(1, min(3, name.count / 3)) else { continue }
      if best.map({ distance < $0.distance }) ?? true { best = (distance, name) }
    }
    return best?.name
  }

  /// Returns the Levenshtein distance, counting a swap of adjacent characters as one edit.
  static func edits(from a: [Character], to b: [Character]) -> Int {
    var before: [Int] = []
    var last = Array(0...b.count)
    for i in 0..<a.count {
      var row = [i + 1]
      for j in 0..<b.count {
        var cost = min(last[j + 1] + 1, row[j] + 1, last[j] + (a[i] == b[j] ? 0 : 1))
        if i > 0, j > 0, a[i] == b[j - 1], a[i - 1] == b[j] { cost = min(cost, before[j - 1] + 1) }
        row.append(cost)
      }
      before = last
      last = row
    }
    return last[b.count]
  }
}

package import KVBase

/// Checks bounded staleness: a read with a maximum age must reflect everything that was
/// acknowledged to any client longer ago than that age.
package struct StalenessChecks: Sendable {
  private struct Acknowledged: Sendable {
    var time: UInt64
    var index: UInt64
  }

  /// For each group, every increase of the highest acknowledged index, with its time.
  private var acknowledged: [[Acknowledged]]
  private let clockBoundPartsPerMillion: UInt64
  private(set) var found: [(check: Check, what: String)] = []
  package private(set) var readsChecked: UInt64 = 0

  /// A replica measures the age of its data with its own clock. `clockBoundPartsPerMillion` is the
  /// maximum error of that clock's rate.
  package init(groups: Int, clockBoundPartsPerMillion: Int) {
    acknowledged = Array(repeating: [], count: groups)
    self.clockBoundPartsPerMillion = UInt64(clockBoundPartsPerMillion)
  }

  package var hasFound: Bool { !found.isEmpty }

  package mutating func removeFindings() -> [(check: Check, what: String)] {
    defer { found = [] }
    return found
  }

  /// Records that `index` was acknowledged to a client at `time`.
  package mutating func acknowledge(_ index: LogIndex, group: GroupID, at time: UInt64) {
    let at = Int(group.rawValue)
    guard index.rawValue > (acknowledged[at].last?.index ?? 0) else { return }
    acknowledged[at].append(Acknowledged(time: time, index: index.rawValue))
  }

  /// Checks a read that started at `start` and was served at `index`.
  package mutating func check(
    _ index: LogIndex, group: GroupID, maximumAge: TimeAmount, start: UInt64,
    what: @autoclosure () -> String
  ) {
    readsChecked += 1
    let million: UInt64 = 1_000_000
    let age =
      maximumAge.nanoseconds / million * million * million
      / (million - clockBoundPartsPerMillion)
    // Allow an extra millisecond, because some code reads clocks at millisecond resolution.
    let allowed = age + 1_000_000
    guard start > allowed else { return }
    let writes = acknowledged[Int(group.rawValue)]
    guard let missing = writes.last(where: { $0.time < start - allowed }),
      missing.index > index.rawValue
    else { return }
    guard found.count < 32 else { return }
    found.append(
      (
        .staleness,
        "\(what()) returned data older than its maximum age of \(maximumAge): it was served at "
          + "entry \(index) of \(group), but entry \(missing.index) had been acknowledged "
          + "\((start - missing.time) / 1_000_000) ms before the request"
      ))
  }
}

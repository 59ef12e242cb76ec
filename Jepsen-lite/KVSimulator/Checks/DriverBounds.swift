import KVDriver
import KVState

/// Checks that a driver's background jobs stay within the limits that bound their memory. It counts
/// the jobs itself and does not rely on the driver's counters.
struct DriverBounds {
  private let limits: DriverLimits
  private var running: [JobKind: Int] = [:]

  init(_ limits: DriverLimits) { self.limits = limits }

  /// Counts a job. Returns a description of the violation if that exceeds a limit.
  mutating func started(_ kind: JobKind) -> String? {
    let limit: Int
    switch kind {
    case .recordRead: limit = limits.recordReads
    case .pageRead: limit = limits.pageReads
    case .applyLookup: limit = limits.lookupBytes / ApplyLookups.partBytes
    default: return nil
    }
    let count = running[kind, default: 0] + 1
    running[kind] = count
    return count > limit ? "runs \(count) \(kind) jobs at once, but the limit is \(limit)" : nil
  }

  mutating func ended(_ kind: JobKind) { running[kind]? -= 1 }
}

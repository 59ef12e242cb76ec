internal import Glibc
internal import Synchronization

/// Handles Ctrl-C. The first signal asks the run to stop early in an orderly way. A second signal
/// exits immediately.
package enum Interrupt {
  private static let count = Atomic<Int>(0)

  package static var isRequested: Bool { count.load(ordering: .relaxed) > 0 }

  /// Call this after `ChildTable.install`, because it replaces the signal handlers installed there.
  package static func install() {
    for number in [SIGINT, SIGTERM, SIGHUP] {
      signal(number) { number in
        guard Interrupt.count.add(1, ordering: .relaxed).newValue > 1 else { return }
        ChildTable.killAll()
        _exit(128 + number)
      }
    }
  }
}

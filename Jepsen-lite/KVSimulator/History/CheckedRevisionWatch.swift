import KVBase
import KVCommand
import KVCoordination

/// A `RevisionWatcher` with a reader that sometimes pauses or asks for progress. Each page must
/// have exactly the model's events since the previous page.
struct CheckedRevisionWatch {
  private let range: KeyRange
  private let withPrevious: Bool
  /// The highest revision that was acknowledged before the start.
  private let acknowledged: Revision
  private var watch: ClientMachine<RevisionWatcher>
  /// The next revision to deliver, or 0 while a watch from now waits for its origin.
  private var next: Revision
  private var pausedUntil: UInt64 = 0

  init(_ workload: inout HistoryWorkload) {
    range = workload.range()
    withPrevious = workload.oneIn(2)
    acknowledged = workload.head
    next = workload.oneIn(4) ? 0 : workload.revision()
    let options = HistoryWorkload.options
    watch = .init(RevisionWatcher(range, from: next, withPrevious: withPrevious, options: options))
  }

  var revision: Revision { watch.machine.revision }

  /// Returns false once the watch has ended.
  mutating func advance(_ client: PolledClient, _ workload: inout HistoryWorkload, _ world: World)
    -> Bool
  {
    guard world.time >= pausedUntil else { return true }
    let model = world.observer.history.latest
    if world.time >= world.loadEnds || workload.oneIn(20) {
      watch.machine.catchUp(to: model.revision)
    } else if workload.oneIn(100) {
      pausedUntil = world.time + UInt64(workload.below(1_500_000_000))
    }
    watch.advance(client, world)
    guard let origin = watch.machine.origin else { return watch.machine.error == nil }
    if origin.revision < acknowledged {
      world.violate(.realTime, "a watch began at \(origin.revision) after revision \(acknowledged)")
    }
    if next == 0 { next = origin.revision.next }
    if let page = watch.machine.take() { check(page, model, world) }
    guard let error = watch.machine.error else { return true }
    if case .compacted(let floor) = error, next < floor, floor <= model.floor {
      world.count(.compactedWatch)
    } else {
      world.violate(.watches, "a watch has ended without cause before revision \(next): \(error)")
    }
    return false
  }

  /// The workload is too small for a page to end within a revision.
  private mutating func check(_ page: RevisionPage, _ model: ReferenceHistory, _ world: World) {
    let last = page.revision
    let expected = model.events(in: range, from: next, through: last, withPrevious: withPrevious)
    if page.events.withSortedExpiries != expected || last < 1 || last > model.revision {
      world.violate(
        .watches,
        "a watch has delivered \(page.events) instead of \(expected) for the revisions \(next) to "
          + "\(last) of \(model.revision)")
    }
    next = max(next, last.next)
    for event in page.events { world.count(event.kind == .expire ? .expiry : .event) }
  }
}

import KVBase
import KVClientCore
import KVCommand
import KVCoordination
import KVWire

/// Writes and watches one key of a history keyspace while its cluster is restored, and while the
/// keyspace is dropped and created again.
///
/// Revisions must keep rising. A watch must end instead of continuing in another lineage, so each
/// event must replace the record of the event before it, in the next revision.
struct RestoredRevisions {
  /// The keyspace is dropped after this number of writes without a restore.
  private static let writesUntilDrop = 25

  private var call: CallID?
  private var writes = 0
  private var acknowledged: Revision = 0
  private var watch: ClientMachine<RevisionWatcher>?
  private var delivered: RevisionedRecord?

  var unfinished: String? {
    guard let watch, watch.machine.revision < acknowledged else { return nil }
    return "a watch has neither reached revision \(acknowledged) nor ended with an error"
  }

  mutating func restored(keepsClient: Bool) {
    call = nil
    writes = 0
    if !keepsClient { watch = nil }
  }

  mutating func advance(_ client: PolledClient, startsWrite: Bool, _ world: World) {
    if let outcome = call.flatMap(client.takeOutcome) { ended(outcome, client, world) }
    if call == nil, startsWrite, writes == Self.writesUntilDrop {
      call = client.call(.dropKeyspace(name: HistoryWorkload.options.keyspace), in: world)
      writes = 0
    } else if call == nil, startsWrite {
      let put = RevisionOperation.put(
        key: "h/", value: Bytes(String(world.time)), lease: 0, returnsPrevious: false)
      call = client.call(.history(.operation(put)), HistoryWorkload.options, in: world)
    }
    watch?.advance(client, world)
    for event in watch?.machine.take()?.events ?? [] {
      if let last = delivered, event.previous != last || event.revision != last.stamp.modified.next
      {
        world.violate(.revisions, "a watch has delivered \(event) after \(last)")
      }
      delivered = event.record
      world.count(.event)
    }
    if watch?.machine.error != nil { watch = nil }
  }

  private mutating func ended(_ outcome: Outcome, _ client: PolledClient, _ world: World) {
    call = nil
    let options = HistoryWorkload.options
    if case .rejected(let failure) = outcome, failure.code == .notFound {
      // A restore can also undo the creation of the keyspace.
      watch = nil
      let name = options.keyspace
      call = client.call(.createHistoryKeyspace(name: name, retentionSeconds: 1), in: world)
    }
    guard case .applied(.history(let reply), _) = outcome else { return }
    if reply.revision <= acknowledged {
      world.violate(.revisions, "a put got revision \(reply.revision) after \(acknowledged)")
    }
    acknowledged = reply.revision
    writes += 1
    guard watch == nil else { return }
    let all = KeyRange(prefix: Bytes())
    watch = .init(RevisionWatcher(all, from: acknowledged, withPrevious: true, options: options))
    delivered = nil
  }
}

package import KVBase
internal import KVCommand

/// Schedules the disk reads that deferred log entries (`ParkedApply`) are waiting for. A few groups
/// read at a time, and the others wait in a queue. A group has at most one parked apply, unless a
/// snapshot has replaced its state. In that case the records read for the old state are discarded
/// when they arrive.
///
/// The keys of each parked apply are split into parts that are read in parallel. To bound the total
/// memory, each part is charged the maximum size that it can return. The charge lasts from the
/// start of the read until the group's entries are resumed.
package struct ApplyLookups: Sendable {
  private struct Reading: Sendable {
    var request: ApplyRequest
    /// Number of subsets of the request's keys that reader threads have not returned yet.
    var parts: Int
    /// Memory reserved for these reads, in bytes. It counts against `byteLimit`.
    let bytes: Int
  }

  /// Approximately the most bytes that one `StateMachines.lookUp` call can return. The call stops
  /// after the record that reaches its limit, so it can exceed that limit by one record.
  package static let partBytes = StateLimits.applyLookupBytes + Limits.valueBytes
  /// Approximately the most bytes that the effects of an `EntryEvaluation` hold.
  private static let evaluationBytes =
    TransactionLimits.returnedBytes + TransactionLimits.writtenBytes

  private var waiting: [ParkedApply] = []
  private var reading: [Reading] = []

  private let byteLimit: Int

  /// `byteLimit` is raised to the amount that one group can need, so that every group gets a turn.
  package init(byteLimit: Int = StateLimits.nodeLookupBytes) {
    self.byteLimit = max(byteLimit, StateLimits.readThreads * Self.partBytes)
  }

  package mutating func append(_ parked: ParkedApply) { waiting.append(parked) }

  /// Returns the next waiting request whose disk reads can start, or `nil` if there is none. Its
  /// keys are split into `parts` that can be read in parallel.
  package mutating func next() -> (request: ApplyRequest, parts: [ArraySlice<ApplyLookup>])? {
    guard reading.count < StateLimits.applyLookupGroups,
      let at = waiting.firstIndex(where: { parked in
        !reading.contains { $0.request.group == parked.request.group }
      })
    else { return nil }
    let keys = waiting[at].lookups
    let size = max(1, (keys.count + StateLimits.readThreads - 1) / StateLimits.readThreads)
    // Without keys there is still one part, whose result resumes the entries.
    let parts = stride(from: 0, to: max(1, keys.count), by: size).map {
      keys[$0..<min($0 + size, keys.count)]
    }
    let bytes = keys.first?.evaluation == nil ? parts.count * Self.partBytes : Self.evaluationBytes
    let fits = reading.isEmpty || reading.reduce(bytes) { $0 + $1.bytes } <= byteLimit
    guard fits || StateFault.lookupsUnbounded.isPlanted else { return nil }
    let request = waiting.remove(at: at).request
    reading.append(Reading(request: request, parts: parts.count, bytes: bytes))
    return (request, parts)
  }

  /// Adds the records from one finished disk read. Returns the group's request once all of its
  /// reads have finished.
  package mutating func received(
    _ records: LookedUpRecords, for group: GroupID
  ) -> ApplyRequest? {
    guard let at = reading.firstIndex(where: { $0.request.group == group }) else { return nil }
    reading[at].request.records.merge(records)
    reading[at].parts -= 1
    guard reading[at].parts == 0 else { return nil }
    return reading.remove(at: at).request
  }
}

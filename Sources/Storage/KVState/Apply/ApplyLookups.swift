package import KVBase

/// Schedules the disk reads for parked applies. A few groups read at a time, and the others wait in
/// a queue. A group has at most one parked apply, unless a snapshot has replaced its state. In that
/// case the records read for the old state are discarded when they arrive.
///
/// The total memory for these reads is bounded. The keys of each parked apply are split into parts.
/// From the moment a part starts until the group's entries are resumed, it is charged the maximum
/// size that it can return.
package struct ApplyLookups: Sendable {
  private struct Reading: Sendable {
    var request: ApplyRequest
    /// Number of parts that are still being read.
    var parts: Int
    /// Bytes charged against the node's lookup limit.
    let bytes: Int
  }

  /// Maximum size of one part. `StateMachines.lookUp` stops after the record that reaches its
  /// limit, so a part can exceed that limit by one value.
  private static let partBytes = Limits.applyLookupBytes + Limits.valueBytes

  private var waiting: [ParkedApply] = []
  private var reading: [Reading] = []

  package init() {}

  package mutating func append(_ parked: ParkedApply) { waiting.append(parked) }

  /// Returns the next parked request to read for, with its keys split into parts, or `nil` if none
  /// can start now.
  package mutating func next() -> (request: ApplyRequest, parts: [ArraySlice<Bytes>])? {
    guard reading.count < Limits.applyLookupGroups,
      let at = waiting.firstIndex(where: { parked in
        !reading.contains { $0.request.group == parked.request.group }
      })
    else { return nil }
    let keys = waiting[at].keys
    let size = max(1, (keys.count + Limits.readThreads - 1) / Limits.readThreads)
    let parts = stride(from: 0, to: keys.count, by: size).map {
      keys[$0..<min($0 + size, keys.count)]
    }
    let bytes = parts.count * Self.partBytes
    guard reading.reduce(bytes, { $0 + $1.bytes }) <= Limits.nodeLookupBytes else { return nil }
    let request = waiting.remove(at: at).request
    reading.append(Reading(request: request, parts: parts.count, bytes: bytes))
    return (request, parts)
  }

  /// Records the result of one part. Returns the request if all of its parts have now been read.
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

package import KVBase

/// Parked applies: those whose records are being read, a few groups at one time, and those that
/// wait for that. A group has one at most, unless a snapshot took the place of its state: then what
/// was read for the old one is dropped when it is there.
///
/// What is read for all of them is bounded: each part counts from its begin for the most that it
/// may bring, until its group's entries go on to be applied.
package struct ApplyLookups: Sendable {
  private struct Reading: Sendable {
    var request: ApplyRequest
    /// Parts that are not there yet.
    var parts: Int
    /// What it counts for.
    let bytes: Int
  }

  /// `StateMachines.lookUp` ends a part with the record that brings it to its bound.
  private static let partBytes = Limits.applyLookupBytes + Limits.valueBytes

  private var waiting: [ParkedApply] = []
  private var reading: [Reading] = []

  package init() {}

  package mutating func append(_ parked: ParkedApply) { waiting.append(parked) }

  /// What is to be read now.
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

  /// A part is there; the request, where it was the last one.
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

package import KVBase

/// Identifies the runs of one coordinator that have ended: all runs up to `through`, except those
/// listed in `unfinished`. It is piggybacked on the coordinator's messages, so that participants
/// can delete the step rows of ended runs. Because of the exception list, a stuck saga does not
/// delay the cleanup of later sagas.
package struct SagaWatermark: Hashable, Sendable {
  private let through: LogIndex
  /// In ascending order.
  private let unfinished: [LogIndex]

  /// - Parameters:
  ///   - live: The runs that have not ended as of entry `applied`.
  ///   - limit: Maximum number of runs to list. If there are more, the watermark ends at the last
  ///     one listed.
  package init(
    live: [LogIndex], applied: LogIndex, limit: Int = Limits.unfinishedSagasNamed
  ) {
    var rising = live.sorted()
    if SagaFault.watermarkPassesLive.isPlanted, !rising.isEmpty { rising.removeFirst() }
    unfinished = Array(rising.prefix(limit))
    through = rising.count > limit ? unfinished[limit - 1] : applied
  }

  func hasEnded(_ index: LogIndex) -> Bool { index <= through && !unfinished.contains(index) }

  /// Returns whether this watermark covers every ended run of `other`, and more.
  func isNewer(_ other: SagaWatermark) -> Bool {
    through > other.through
      || through == other.through && unfinished.count < other.unfinished.count
  }

  /// Encoding: u64 `through`, u16 count, then a u64 for each unfinished run.
  package func encode(into writer: inout ByteWriter) {
    writer.append(through.rawValue)
    writer.append(UInt16(unfinished.count))
    for index in unfinished { writer.append(index.rawValue) }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    through = LogIndex(try reader.read(UInt64.self))
    var unfinished: [LogIndex] = []
    for _ in 0..<(try reader.read(UInt16.self)) {
      unfinished.append(LogIndex(try reader.read(UInt64.self)))
    }
    self.unfinished = unfinished
  }
}

/// The latest watermark that a participant has received from each coordinator.
package struct SagaWatermarks: Hashable, Sendable {
  private struct Entry: Hashable, Sendable {
    var coordinator: GroupID
    var watermark: SagaWatermark
  }

  /// Sorted by coordinator.
  private var all: [Entry] = []

  package init() {}

  /// Records a watermark. Returns true if it is newer than the known one, in which case the rows of
  /// ended runs can be deleted.
  package mutating func note(_ watermark: SagaWatermark, of coordinator: GroupID) -> Bool {
    let at = all.firstIndex { $0.coordinator >= coordinator } ?? all.endIndex
    if at < all.endIndex, all[at].coordinator == coordinator {
      // Ignore an old watermark, which may come from an earlier leader or a delayed message.
      guard watermark.isNewer(all[at].watermark) else { return false }
      all[at].watermark = watermark
    } else {
      all.insert(Entry(coordinator: coordinator, watermark: watermark), at: at)
    }
    return true
  }

  /// Returns whether `run` is known to have ended. Messages for such a run are rejected without
  /// storing anything. The step rows that would otherwise reject them have been deleted.
  package func hasEnded(_ run: SagaRun) -> Bool {
    all.first { $0.coordinator == run.coordinator }?.watermark.hasEnded(run.index) ?? false
  }
}

package import KVBase

/// Tells participants which of a coordinator's saga runs (attempts at a whole saga) have ended, so
/// that they can delete their records of those steps. It is piggybacked on the coordinator's
/// messages.
///
/// A run is identified by the log index at which it started. All runs up to `through` have ended,
/// except those listed in `unfinished`. Because of this exception list, a stuck saga does not delay
/// the cleanup of later sagas.
package struct SagaWatermark: Hashable, Sendable {
  private let through: LogIndex
  /// The log indexes up to `through` at which unfinished saga attempts started, in ascending order.
  private let unfinished: [LogIndex]

  /// Creates the watermark as of the coordinator's log entry `applied`.
  ///
  /// - Parameters:
  ///   - live: The log indexes at which the unfinished saga attempts started.
  ///   - limit: Maximum number of unfinished attempts to list. If there are more, the watermark
  ///     ends at the last one listed.
  package init(
    live: [LogIndex], applied: LogIndex, limit: Int = SagaLimits.unfinishedSagasNamed
  ) {
    var rising = live.sorted()
    if SagaFault.watermarkPassesLive.isPlanted, !rising.isEmpty { rising.removeFirst() }
    unfinished = Array(rising.prefix(limit))
    through = rising.count > limit ? unfinished[limit - 1] : applied
  }

  func hasEnded(_ index: LogIndex) -> Bool { index <= through && !unfinished.contains(index) }

  /// Returns whether this watermark covers more of the log than `other`, or covers the same part
  /// and lists fewer unfinished sagas.
  func isNewer(_ other: SagaWatermark) -> Bool {
    through > other.through
      || through == other.through && unfinished.count < other.unfinished.count
  }

  /// Encoding: u64 `through`, u16 count, then each log index in `unfinished` as a u64.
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

/// A participant's knowledge of which sagas have ended: the latest watermark from each coordinator.
package struct SagaWatermarks: Hashable, Sendable {
  private struct Entry: Hashable, Sendable {
    var coordinator: GroupID
    var watermark: SagaWatermark
  }

  /// Sorted by coordinator.
  private var all: [Entry] = []

  package init() {}

  /// Records a coordinator's report of which sagas have ended. Returns true if it is newer than the
  /// previous report; the step records of the ended sagas can then be deleted.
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

  /// Returns whether this saga attempt is known to have ended. Its late messages must then be
  /// rejected without storing anything. They cannot be checked for duplicates, because the
  /// attempt's step records have been deleted.
  package func hasEnded(_ run: SagaRun) -> Bool {
    all.first { $0.coordinator == run.coordinator }?.watermark.hasEnded(run.index) ?? false
  }
}

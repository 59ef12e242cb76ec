package import KVBase

/// Which runs of a home have ended: all up to `through`, but for those that are `unfinished`. It
/// travels with what the home sends, so that groups forget what they remember of the others. One
/// saga that waits for a person does not keep those after it.
package struct SagaWatermark: Hashable, Sendable {
  private let through: LogIndex
  /// By rising index.
  private let unfinished: [LogIndex]

  /// - Parameters:
  ///   - live: the runs that have not ended as of entry `applied`.
  ///   - limit: how many of them can be named; the watermark ends with the last one.
  package init(
    live: [LogIndex], applied: LogIndex, limit: Int = Limits.unfinishedSagasNamed
  ) {
    var rising = live.sorted()
    if SagaFault.watermarkPassesLive.isPlanted, !rising.isEmpty { rising.removeFirst() }
    unfinished = Array(rising.prefix(limit))
    through = rising.count > limit ? unfinished[limit - 1] : applied
  }

  func hasEnded(_ index: LogIndex) -> Bool { index <= through && !unfinished.contains(index) }

  /// What has ended in the other has ended in this one, and more.
  func isBeyond(_ other: SagaWatermark) -> Bool {
    through > other.through
      || through == other.through && unfinished.count < other.unfinished.count
  }

  /// u64 through, u16 count, and so many u64.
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

/// What a group knows of the watermarks of all homes.
package struct SagaWatermarks: Hashable, Sendable {
  private struct One: Hashable, Sendable {
    var home: GroupID
    var watermark: SagaWatermark
  }

  /// By home.
  private var all: [One] = []

  package init() {}

  /// True where that is news: rows of runs that have ended can go.
  package mutating func note(_ watermark: SagaWatermark, of home: GroupID) -> Bool {
    let at = all.firstIndex { $0.home >= home } ?? all.endIndex
    if at < all.endIndex, all[at].home == home {
      // An earlier leader may have sent it, or its message was late.
      guard watermark.isBeyond(all[at].watermark) else { return false }
      all[at].watermark = watermark
    } else {
      all.insert(One(home: home, watermark: watermark), at: at)
    }
    return true
  }

  /// What comes of such a run is refused without a trace: no row would be left to refuse it.
  package func hasEnded(_ run: SagaRun) -> Bool {
    all.first { $0.home == run.home }?.watermark.hasEnded(run.index) ?? false
  }
}

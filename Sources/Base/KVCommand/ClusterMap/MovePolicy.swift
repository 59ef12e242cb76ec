internal import KVBase

/// The operator's settings for replica moves.
package struct MovePolicy: Hashable, Sendable {
  /// While true, a partition move starts only to abort another move or to handle a lost replica.
  package var isPaused = false
  /// Maximum number of partitions that move concurrently; 0 selects the default.
  package var atOnce: UInt16 = 0
  /// Maximum transfer rate per node; 0 selects the default.
  package var bytesPerSecond: UInt64 = 0

  /// Encoding: u8 whether paused, u16 maximum concurrent moves, u64 bytes per second.
  func encode(into writer: inout ByteWriter) {
    writer.append(isPaused)
    writer.append(atOnce)
    writer.append(bytesPerSecond)
  }
}

extension MovePolicy {
  init(from reader: inout ByteReader) throws(WireError) {
    isPaused = try reader.readBool()
    atOnce = try reader.read(UInt16.self)
    bytesPerSecond = try reader.read(UInt64.self)
  }
}

extension ClusterMap {
  /// Maximum number of partitions that may move concurrently. A move that replaces a lost replica
  /// starts regardless of this limit.
  package var movesAtOnce: Int {
    if movePolicy.atOnce > 0 { return Int(movePolicy.atOnce) }
    return hasHadAPKeyspace ? MapLimits.stagedMovesAtOnce : MapLimits.movesAtOnce
  }

  /// Maximum rate at which a node may transfer replica data, in bytes per second.
  package var transferBytesPerSecond: Int {
    guard movePolicy.bytesPerSecond > 0 else { return MapLimits.transferBytesPerSecond }
    let rates = MapLimits.transferRates
    return min(max(Int(clamping: movePolicy.bytesPerSecond), rates.lowerBound), rates.upperBound)
  }
}

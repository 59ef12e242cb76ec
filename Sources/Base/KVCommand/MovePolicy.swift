internal import KVBase

/// What an operator has set for the moves of replicas.
package struct MovePolicy: Hashable, Sendable {
  /// No partition begins to move, except to replace a lost replica on its node.
  package var isPaused = false
  /// Partitions that move at one time; 0: the default.
  package var atOnce: UInt16 = 0
  /// Of each node's transfers; 0: the default.
  package var bytesPerSecond: UInt64 = 0

  /// u8 whether paused, u16 partitions at once, u64 bytes a second.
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
  /// Partitions that may move at one time.
  package var movesAtOnce: Int {
    if movePolicy.atOnce > 0 { return Int(movePolicy.atOnce) }
    return hasHadQuorums ? Limits.stagedMovesAtOnce : Limits.movesAtOnce
  }

  /// Bytes of replicas that a node may transfer in a second.
  package var transferBytesPerSecond: Int {
    guard movePolicy.bytesPerSecond > 0 else { return Limits.transferBytesPerSecond }
    let rates = Limits.transferRates
    return min(max(Int(clamping: movePolicy.bytesPerSecond), rates.lowerBound), rates.upperBound)
  }
}

package import KVBase

/// What a read saw of a key, for the write that follows it: that write supersedes what is in it,
/// and nothing else. Opaque to clients, which may store it.
///
/// Its bytes name the key. On another one the floor would cover values that its read never saw.
package struct VersionContext: Hashable, Sendable {
  package var live: [Version]
  package var seen: SeenVersions
  /// The stable time of the replicas that answered: what lies at or below it counts as seen.
  package var floor: HybridTime

  package init(live: [Version], seen: SeenVersions, floor: HybridTime) {
    self.live = live
    self.seen = seen
    self.floor = floor
  }

  package init(_ record: QuorumRecord, floor: HybridTime) {
    self.init(live: record.live.map(\.version), seen: record.seen, floor: floor)
  }

  /// The latest time in it: one beyond the coordinator's clock is no context that anybody was
  /// given.
  package var latest: HybridTime {
    max(floor, seen.latest, live.map(\.time).max() ?? .zero)
  }

  /// All that it says was seen, but for the floor.
  package var claims: SeenVersions {
    var claims = SeenVersions(live)
    claims.formUnion(seen)
    return claims
  }

  /// u8 format 2, u64 hash of the key's name, u64 floor, u32 count of versions, those, then `seen`.
  ///
  /// Of one longer than `Limits.contextBytes` `seen` is left out, then what is oldest of the
  /// versions: what a write does not claim, it does not supersede, and nothing is lost.
  package func encoded(for name: KeyName) -> Bytes {
    let most = (Limits.contextBytes - Self.headerSize) / Version.encodedSize
    var writer = encoded(name, live, seen)
    if writer.count > Limits.contextBytes {
      writer = encoded(name, live.suffix(most), SeenVersions())
    }
    return writer.take()
  }

  /// Without any versions.
  private static let headerSize = 25

  private func encoded(
    _ name: KeyName, _ live: [Version], _ seen: SeenVersions
  ) -> ByteWriter {
    var writer = ByteWriter()
    writer.append(UInt8(2))
    writer.append(name.stableHash)
    writer.append(floor.rawValue)
    writer.append(UInt32(live.count))
    for version in live { version.encode(into: &writer) }
    seen.encode(into: &writer)
    return writer
  }

  /// Refuses one that a read of another key gave.
  package init(decoding bytes: Bytes, for name: KeyName) throws(WireError) {
    guard bytes.count <= Limits.contextBytes else {
      throw .tooLong(what: "context", length: bytes.count, limit: Limits.contextBytes)
    }
    var reader = ByteReader(bytes)
    let format = try reader.read(UInt8.self)
    guard format == 2 else { throw .unknownValue(what: "context format", value: UInt64(format)) }
    guard try reader.read(UInt64.self) == name.stableHash else {
      throw .invalid("context: it is of another key")
    }
    floor = HybridTime(try reader.read(UInt64.self))
    let count = try reader.readCount(
      limit: Limits.contextBytes, minimumSize: Version.encodedSize, what: "versions")
    live = []
    live.reserveCapacity(count)
    for _ in 0..<count { live.append(try Version(from: &reader)) }
    seen = try SeenVersions(from: &reader)
    try reader.finish()
  }
}

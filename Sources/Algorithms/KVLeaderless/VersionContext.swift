package import KVBase

/// The causal context of a read: the versions of a key that the read saw. A write that passes this
/// context supersedes those versions and no others. The context is opaque to clients, which may
/// store it.
///
/// The encoding includes a hash of the key, so that the context cannot be used with another key. On
/// another key, `stableTime` would mark all older versions as seen, and the write would supersede
/// values that the client never read.
package struct VersionContext: Hashable, Sendable {
  package var live: [Version]
  package var seen: SeenVersions
  /// Every version at or below this time counts as seen. It is the stable time of the replicas that
  /// served the read, or zero if the reply had room for only some of the siblings.
  package var stableTime: HybridTime

  package init(live: [Version], seen: SeenVersions, stableTime: HybridTime) {
    self.live = live
    self.seen = seen
    self.stableTime = stableTime
  }

  package init(_ record: APRecord, stableTime: HybridTime) {
    self.init(live: record.live.map(\.version), seen: record.seen, stableTime: stableTime)
  }

  /// The latest timestamp in the context. A context that is ahead of the coordinator's clock is
  /// invalid, because no read can have returned it.
  package var latest: HybridTime {
    max(stableTime, seen.latest, live.map(\.time).max() ?? .zero)
  }

  /// The versions that the context lists explicitly, in `live` or `seen`. Older versions that count
  /// as seen only because of `stableTime` are not included.
  package var claims: SeenVersions {
    var claims = SeenVersions(live)
    claims.formUnion(seen)
    return claims
  }

  /// Encoding: u8 format version (2), u64 key hash, u64 stable time, u32 version count, the live
  /// versions, then `seen`.
  ///
  /// If the result would exceed `LeaderlessLimits.contextBytes`, `seen` is omitted, and then the
  /// oldest live versions. This loses no data, because a write does not supersede versions that are
  /// missing from its context.
  package func encoded(for name: KeyName) -> Bytes {
    let most = (LeaderlessLimits.contextBytes - Self.headerSize) / Version.encodedSize
    var writer = encoded(name, live, seen)
    if writer.count > LeaderlessLimits.contextBytes {
      writer = encoded(name, live.suffix(most), SeenVersions())
    }
    return writer.take()
  }

  /// Encoded size in bytes of a context that has no versions.
  private static let headerSize = 25

  private func encoded(
    _ name: KeyName, _ live: [Version], _ seen: SeenVersions
  ) -> ByteWriter {
    var writer = ByteWriter()
    writer.append(UInt8(2))
    writer.append(name.stableHash)
    writer.append(stableTime.rawValue)
    writer.append(UInt32(live.count))
    for version in live { version.encode(into: &writer) }
    seen.encode(into: &writer)
    return writer
  }

  /// Decodes a context. Throws if it came from a read of a different key.
  package init(decoding bytes: Bytes, for name: KeyName) throws(WireError) {
    guard bytes.count <= LeaderlessLimits.contextBytes else {
      throw .tooLong(what: "context", length: bytes.count, limit: LeaderlessLimits.contextBytes)
    }
    var reader = ByteReader(bytes)
    let format = try reader.read(UInt8.self)
    guard format == 2 else { throw .unknownValue(what: "context format", value: UInt64(format)) }
    guard try reader.read(UInt64.self) == name.stableHash else {
      throw .invalid("context: belongs to a different key")
    }
    stableTime = HybridTime(try reader.read(UInt64.self))
    let count = try reader.readCount(
      limit: LeaderlessLimits.contextBytes, minimumSize: Version.encodedSize, what: "versions")
    live = []
    live.reserveCapacity(count)
    for _ in 0..<count { live.append(try Version(from: &reader)) }
    seen = try SeenVersions(from: &reader)
    try reader.finish()
  }
}

import KVBase
import Testing

@testable import KVArchive

/// With a planted fault, both readers accept the damage that `ArchiveTests` expects them to refuse.
@Suite(.enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests: ArchiveSamples {
  @Test(arguments: [false, true], [nil, ArchiveFault.chunkTagIgnored])
  func aFlippedBitInATagIsAccepted(isEncrypted: Bool, fault: ArchiveFault?) throws {
    let key = try key(isEncrypted)
    var bytes = try archive(key)
    bytes[bytes.count - 1] ^= 1
    let found = FaultPlanting.with(fault: fault) { verdicts(bytes, key) }
    #expect(found == [fault != nil, fault != nil])
  }

  @Test(arguments: [false, true], [nil, ArchiveFault.chunkPositionIgnored])
  func aRepeatedChunkIsAccepted(isEncrypted: Bool, fault: ArchiveFault?) throws {
    let key = try key(isEncrypted)
    let found = try FaultPlanting.with(fault: fault) {
      var bytes = try archive(key, valueBytes: 300_000)
      let size = ChunkSeal.sealedBytes
      let third = ChunkSeal.headerBytes + 2 * ChunkSeal.sealedBytes
      bytes.replaceSubrange(third - size..<third, with: Array(bytes[third..<third + size]))
      return verdicts(bytes, key)
    }
    #expect(found == [fault != nil, fault != nil])
  }
}

import KVBase
import KVFiles
import TestSupport
import Testing

@Suite struct OriginFileTests {
  @Test func aMarkedFileHasItsGoldenBytesAndKeepsItsThreshold() throws {
    let folder = try TemporaryDirectory()
    var origin = try OriginFile(in: folder.path)
    origin.versionThreshold = 7
    try origin.save(asRestored: true)
    let bytes = Bytes(try #require(try Files.read(folder.path + "/origin", limit: 100)))
    #expect(bytes[0..<25].hexadecimal == "010000000000000000ffffffffffffffff0000000000000007")
    origin = try OriginFile(in: folder.path)
    #expect(origin.isCopy && origin.versionThreshold == 7)
    try origin.save()
    #expect(try !OriginFile(in: folder.path).isCopy)
  }
}

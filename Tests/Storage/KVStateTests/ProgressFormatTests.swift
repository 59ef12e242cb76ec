import KVBase
import KVState
import Testing

@Suite struct ProgressFormatTests {
  @Test func theThirdClusterVersionAppendsTheMarkAndFlags() throws {
    var progress = GroupProgress()
    (progress.index, progress.term, progress.logTimeMilliseconds) = (LogIndex(1), Term(2), 3)
    (progress.digest, progress.sessionFloorMilliseconds, progress.version) = (4, 5, .third)
    (progress.elapsedMilliseconds, progress.versionBase) = (6, 7)
    (progress.history, progress.isLoading) = (0xBEEF, true)
    let expected = """
      04 0000000000000001 0000000000000002 0000000000000003 0000000000000004 0000000000000005
      0003 0000000000000006
      0000000000000000 00 0000000000000007
      0000beef 02
      """
    var writer = ByteWriter()
    GroupMetaFormat.encode(progress, into: &writer)
    let bytes = writer.take()
    #expect(bytes.hexadecimal == expected.filter(\.isHexDigit))
    var reader = ByteReader(bytes)
    #expect(try GroupMetaFormat.progress(from: &reader) == progress)
  }
}

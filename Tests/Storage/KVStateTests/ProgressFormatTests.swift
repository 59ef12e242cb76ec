import KVBase
import KVState
import Testing

@Suite struct ProgressFormatTests {
  @Test func theThirdClusterVersionAppendsTheMarkAndFlags() throws {
    var progress = GroupProgress()
    progress.index = LogIndex(1)
    progress.term = Term(2)
    progress.logTimeMilliseconds = 3
    progress.digest = 4
    progress.sessionCutoffMilliseconds = 5
    progress.version = .third
    progress.elapsedMilliseconds = 6
    progress.versionBase = 7
    progress.lineage = 0xBEEF
    progress.isLoading = true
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

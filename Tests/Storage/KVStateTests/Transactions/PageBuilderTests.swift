import KVBase
import KVCommand
import Testing

@testable import KVState

@Suite struct PageBuilderTests {
  @Test func aSparsePageDoesNotKeepTheBuffersOfALongScan() {
    let block = Bytes([UInt8](repeating: 1, count: 100))
    let record = RevisionedRecord(key: block[0..<1], value: block[1..<9], stamp: RevisionStamp())
    var builder = PageBuilder(RangeQuery(.range(KeyRange(from: "", to: nil))), mayEndEarly: true)
    for pages in [1, 3] { _ = builder.add(record, scannedBytes: pages * Limits.pageBytes) }
    let records = builder.finish()?.records ?? []
    #expect(records == [record, record])
    #expect(records.map(\.key.bufferCount) == [100, 1])
    #expect(records.map(\.value.bufferCount) == [100, 8])
  }
}

import KVText
import Testing

@testable import kvctl

@Suite struct BinaryInputTests {
  @Test(
    arguments: [
      ([0x50, 0x4B, 3, 4, 20, 0], "workbook"), ([0x1F, 0x8B, 8, 0], "zcat"),
      ([0x7F, 0x45, 2, 0, 0, 0, 0], "binary file"), ([0, 0, 0, 0] + Array("\n{}".utf8), nil),
      ([UInt8](repeating: 0, count: 16) + [0xED, 0xDA, 0x0C, 0xED, 2], "etcd snapshot"),
      (Array("REDIS0011".utf8) + [0xFA, 9], "Redis dump"), (Array("REDIS0011,a\nPAR1,é".utf8), nil),
      (Array("key,value\nbin,\u{1}\0\0\0x\n".utf8), nil), (Array("\0\0\0\u{1},v\n".utf8), nil),
      (Array("REDIS0_HOST=h\nCOLOR=\u{1B}[1m\n".utf8), nil),
      (Array("PAR1,".utf8) + [0xE9, 10], nil),
      ([0xFF, 0xFE, 0, 0, 0x21, 4, 0, 0, 44, 0, 0, 0], nil),
      (Array("PAR1".utf8) + [0x15, 4], "Parquet"), (Array("BZh91AY&SY".utf8) + [10, 3], "bzcat"),
      ([0x89, 0x50, 0x4E, 0x47, 13, 10, 0x1A, 10, 0, 0, 0, 13, 0, 0, 1], "binary file"),
    ] as [([UInt8], String?)])
  func aBinaryFileIsNamed(start: [UInt8], name: String?) {
    var message: String?
    do { try BinaryInput.check(start, name: "f") } catch { message = error.description }
    #expect(name.map { message?.contains($0) == true } ?? (message == nil))
  }
}

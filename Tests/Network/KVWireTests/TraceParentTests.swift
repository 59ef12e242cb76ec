import KVBase
import Testing

@testable import KVWire

@Suite struct TraceParentTests {
  private static let ids = "0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7"

  @Test func aValidValueKeepsItsFields() throws {
    let parent = try #require(TraceParent(Bytes("00-\(Self.ids)-03")))
    #expect(parent.traceHigh == 0x0af7_6519_16cd_43dd && parent.traceLow == 0x8448_eb21_1c80_319c)
    #expect(parent.span == 0x00f0_67aa_0ba9_02b7 && parent.isSampled)
    #expect(parent.text == "00-\(Self.ids)-03")
    #expect(TraceParent(Bytes("00-\(Self.ids)-02"))?.isSampled == false)
    #expect(TraceParent(Bytes("cc-\(Self.ids)-03-later-fields")) == parent)
  }

  @Test(arguments: [
    "", "00-\(ids)-0", "00-\(ids)-01-more", "cc-\(ids)-01.more", "ff-\(ids)-01", "0x-\(ids)-01",
    "00-\(ids.uppercased())-01", "00_\(ids)-01", "00-\(ids)-+1",
    "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
    "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01",
  ])
  func anInvalidValueDoesNotFailTheRequest(text: String) throws {
    var writer = ByteWriter()
    writer.append(Method.health.rawValue)
    writer.append(raw: [1, 12] as [UInt8])
    writer.append(short: text)
    #expect(try Request(decoding: writer.take()).traceparent == nil)
  }
}

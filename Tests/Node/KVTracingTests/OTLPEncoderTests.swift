import KVBase
import Testing

@testable import KVTracing

@Suite struct OTLPEncoderTests {
  /// An attribute's value is a `oneof`, which would have no type without its field.
  @Test func attributesKeepTheirDefaultValues() {
    var encoder = OTLPEncoder(resource: [("a", .text("")), ("b", .integer(0))], seed: 1)
    let attributes = "0a070a016112020a00" + "0a070a016212021800"
    let scope = "0a080a06" + Bytes("kvnode").hexadecimal
    let encoded = Bytes(encoder.encode([], wallOffset: 0)).hexadecimal
    #expect(encoded == "0a20" + "0a12" + attributes + "120a" + scope)
  }
}

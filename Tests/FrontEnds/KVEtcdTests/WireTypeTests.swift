import KVBase
import KVEtcdWire
import Testing

@Suite struct WireTypeTests {
  private func bytes(_ digits: String) throws -> Bytes {
    Bytes(try #require(Encodings.bytes(hexadecimal: digits)))
  }

  @Test(arguments: [
    (EtcdMethod.put, "0a016b1a0107", "2 for field lease"),
    (.put, "0a016b190700000000000000", "1 for field lease"),
    (.put, "0a016b1d07000000", "5 for field lease"), (.put, "0a016b1b1c", "3 for field lease"),
    (.put, "0a016b1a01071807", "2 for field lease"), (.transaction, "0801", "0 for field compare"),
    (.transaction, "120c220a120812060a016b1a0107", "2 for field lease"),
    (.transaction, "0a03800401", "0 for field range_end"), (.watch, "0a020801", "0 for field key"),
    (.keepAlive, "0a0107", "2 for field ID"), (.checkHealth, "0801", "0 for field service"),
  ])
  func aKnownFieldOfAnotherTypeIsRefused(method: EtcdMethod, digits: String, text: String) throws {
    let request = try bytes(digits)
    let error = #expect(throws: EtcdError.self) { try WireTypes.check(request, of: method) }
    #expect(error?.message.hasSuffix("wrong wireType = \(text)") == true)
  }

  @Test(arguments: ["7b7c", "7b1809537a0100547c", "7d00000000", "790000000000000000"])
  func unknownFieldsAndGroupsAreSkipped(unknown: String) throws {
    let request = try bytes("1807" + unknown + "0a016b")
    try WireTypes.check(request, of: .put)
    let put = try ProtoMessage(request)
    #expect(put.integer(3) == 7 && put.bytes(1) == "k")
  }

  @Test(arguments: ["7b", "7c", "7b7b7c", "7b7a05"])
  func anIncompleteGroupIsRefused(digits: String) throws {
    let request = try bytes(digits)
    #expect(throws: EtcdError.self) { try WireTypes.check(request, of: .put) }
  }

  @Test func anIncompletePackedListIsRefused() throws {
    let request = try bytes("0a032a0180")
    #expect(throws: EtcdError.self) { try WireTypes.check(request, of: .watch) }
  }

  @Test(arguments: ["0a022801", "0a042a020001"])
  func filtersMayBePacked(digits: String) throws {
    let request = try bytes(digits)
    try WireTypes.check(request, of: .watch)
    #expect(try WatchCommand(request) != nil)
  }
}

import KVBase
import KVFrontEnd
import Testing

@Suite struct EncodedEventsTests {
  private let events = EncodedEvents()

  /// Returns whether the event had to be encoded.
  private func isEncoded(_ content: Bytes, as form: String = "a", size: Int = 1) -> Bool {
    var isEncoded = false
    let expected = content.array + form.utf8 + [UInt8](repeating: 0, count: size)
    let encoding = events.encoding(of: content, as: form) {
      isEncoded = true
      return expected
    }
    #expect(encoding.count == expected.count && encoding.starts(with: expected.prefix(8)))
    return isEncoded
  }

  @Test func anEventIsEncodedOnceInEachForm() {
    #expect((0..<100).count { _ in isEncoded("event") } == 1)
    #expect(isEncoded("event", as: "b") && isEncoded("other"))
  }

  @Test func oldEventsAreDropped() {
    for name: Bytes in ["1", "2", "3"] { #expect(isEncoded(name, size: 5 << 20)) }
    #expect(!isEncoded("2", size: 5 << 20) && isEncoded("1", size: 5 << 20))
  }
}

internal import KVBase

/// The form of a generated saga ID: the start of the title, a hyphen, and 16 lowercase base-36
/// digits. The digits hold the creation time, a random part and a check digit.
package enum SagaIDFormat {
  package static let titleCharacters: Int = 40
  package static let timeDigits: Int = 8
  package static let digits: Int = 16
  package static let alphabet: [UInt8] = Array("0123456789abcdefghijklmnopqrstuvwxyz".utf8)
  private static let sinceMilliseconds: UInt64 = 1_750_000_000_000

  /// Returns the time in `id`, or `nil` unless `id` has this form and starts with `title`.
  package static func createdMilliseconds(
    of id: [UInt8], after title: some Sequence<UInt8>
  ) -> UInt64? {
    let last: ArraySlice<UInt8> = id.suffix(digits)
    guard id.dropLast(digits).last == UInt8(ascii: "-"),
      id.dropLast(digits + 1).elementsEqual(title), last.allSatisfy(alphabet.contains),
      last.last == checkDigit(of: last.dropLast()),
      let time = UInt64(String(decoding: last.prefix(timeDigits), as: UTF8.self), radix: 36),
      time >= sinceMilliseconds
    else { return nil }
    return time
  }

  package static func checkDigit(of text: some Sequence<UInt8>) -> UInt8 {
    alphabet[Int(text.reduce(UInt64(7)) { $0 &* 31 &+ UInt64($1) } % 36)]
  }
}

extension SagaID {
  /// Whether every request with this name and title has this creation time, so that the cutoff
  /// refuses it after the purge.
  ///
  /// Clients shorten a title by characters, whose boundaries depend on the version of Unicode. All
  /// replicas must agree, so this rule counts bytes. The IDs that it misses get a receipt.
  func isGenerated(for title: String) -> Bool {
    let start = title.utf8.prefix(SagaIDFormat.titleCharacters)
    return SagaIDFormat.createdMilliseconds(of: name.array, after: start) == createdMilliseconds
  }
}

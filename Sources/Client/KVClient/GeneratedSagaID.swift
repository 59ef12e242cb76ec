internal import KVBase
internal import KVPlacement

/// Generates and parses saga IDs for callers that do not supply their own. A generated ID contains
/// the time at which it was generated. The cluster can therefore reject a reused ID as too old,
/// even after it has deleted the saga's record.
enum GeneratedSagaID {
  private static let timeDigits = 8
  private static let digits = 16
  private static let placementDigits = 3
  private static let alphabet = Array("0123456789abcdefghijklmnopqrstuvwxyz".utf8)
  private static let sinceMilliseconds: UInt64 = 1_750_000_000_000

  /// Returns a new saga ID: the start of `title`, a hyphen, and 16 lowercase base-36 digits. The
  /// digits hold the timestamp, a random part and a check digit.
  static func make(_ title: String, createdMilliseconds: UInt64) -> String {
    let time = text(createdMilliseconds, digits: timeDigits)
    let chance = text(UInt64.random(in: 0...UInt64.max), digits: digits - timeDigits - 1)
    return "\(prefix(for: title))\(time)\(chance)\(checkDigit(of: time + chance))"
  }

  /// Returns a new saga ID in the partition of `refused`, an earlier ID for `title`. A partition's
  /// log time is valid only there, because another partition's may differ by any amount.
  static func make(
    _ title: String, createdMilliseconds: UInt64, replacing refused: String, partitions: Int
  ) -> String {
    let partition = Ring.partition(of: Bytes(refused), partitions: partitions)
    while true {
      var id = make(title, createdMilliseconds: createdMilliseconds)
      if id.utf8.count < refused.utf8.count { id = place(id, in: partition, of: partitions) }
      if Ring.partition(of: Bytes(id), partitions: partitions) == partition { return id }
    }
  }

  /// Appends three digits to a generated ID, so that it belongs to `partition`. Choosing among the
  /// random digits instead would make it more likely that two clients generate the same ID.
  ///
  /// Returns `id` itself if it is too long, or if a hash tag in its title determines the partition.
  static func place(_ id: String, in partition: PartitionID, of partitions: Int) -> String {
    var bytes = Array(id.utf8) + repeatElement(0, count: placementDigits)
    guard bytes.count <= Limits.sagaIDBytes else { return id }
    for var number in 0..<32 * partitions {
      for at in bytes.count - placementDigits..<bytes.count {
        bytes[at] = alphabet[number % alphabet.count]
        number /= alphabet.count
      }
      if Ring.partition(of: Bytes(bytes), partitions: partitions) == partition {
        return String(decoding: bytes, as: UTF8.self)
      }
    }
    return id
  }

  /// Returns the time at which `id` was generated, in milliseconds since 1970, or `nil` if `id` is
  /// not an ID that `make` or `place` can return for `title`.
  static func createdMilliseconds(of id: String, title: String) -> UInt64? {
    let start = prefix(for: title).utf8
    let rest = id.utf8.dropFirst(start.count)
    let last = String(decoding: rest.prefix(digits), as: UTF8.self)
    guard id.utf8.starts(with: start), [digits, digits + placementDigits].contains(rest.count),
      rest.allSatisfy(alphabet.contains),
      last.last == checkDigit(of: String(last.dropLast())),
      let time = UInt64(last.prefix(timeDigits), radix: 36), time >= sinceMilliseconds
    else { return nil }
    return time
  }

  /// Returns up to 40 characters of `title`, as many as fit in an ID, followed by a hyphen.
  private static func prefix(for title: String) -> String {
    var start = title.prefix(40)
    while start.utf8.count + 1 + digits > Limits.sagaIDBytes { start.removeLast() }
    return "\(start)-"
  }

  /// Returns the last `digits` base-36 digits of `number`, padded with leading zeros.
  private static func text(_ number: UInt64, digits: Int) -> String {
    let text = String(number, radix: 36)
    return String(repeating: "0", count: max(0, digits - text.count)) + text.suffix(digits)
  }

  private static func checkDigit(of text: String) -> Character {
    let sum = text.utf8.reduce(UInt64(7)) { $0 &* 31 &+ UInt64($1) }
    return Character(String(sum % 36, radix: 36))
  }
}

internal import KVBase
internal import KVPlacement
internal import KVSaga

/// Generates and parses saga IDs for callers that do not supply their own. A generated ID contains
/// the time at which it was generated. The cluster can therefore reject a reused ID as too old,
/// even after it has deleted the saga's record.
enum GeneratedSagaID {
  private typealias Format = SagaIDFormat

  /// Returns a new saga ID in the `SagaIDFormat`.
  static func make(_ title: String, createdMilliseconds: UInt64) -> String {
    let time = text(createdMilliseconds, digits: Format.timeDigits)
    let chance = text(.random(in: 0 ... .max), digits: Format.digits - Format.timeDigits - 1)
    let check = Unicode.Scalar(Format.checkDigit(of: (time + chance).utf8))
    return "\(start(of: title))-\(time)\(chance)\(check)"
  }

  /// Returns a new saga ID in the partition of `refused`, an earlier ID for `title`. A partition's
  /// log time is valid only there, because another partition's may differ by any amount.
  static func make(
    _ title: String, createdMilliseconds: UInt64, replacing refused: String, partitions: Int
  ) -> String {
    let partition = Ring.partition(of: Bytes(refused), partitions: partitions)
    while true {
      let id = place(
        make(title, createdMilliseconds: createdMilliseconds), in: partition, of: partitions)
      if Ring.partition(of: Bytes(id), partitions: partitions) == partition { return id }
    }
  }

  /// Redraws the last random digits of a generated ID until it belongs to `partition`. Returns `id`
  /// itself if that fails, as it does if a hash tag in the title determines the partition.
  static func place(_ id: String, in partition: PartitionID, of partitions: Int) -> String {
    var bytes = Array(id.utf8)
    let last = bytes.count - 1
    var random = SeededRandom(seed: .random(in: 0 ... .max))
    for _ in 0..<32 * partitions {
      if Ring.partition(of: Bytes(bytes), partitions: partitions) == partition {
        return String(decoding: bytes, as: UTF8.self)
      }
      for at in last - 4..<last { bytes[at] = Format.alphabet[Int(random.below(36))] }
      bytes[last] = Format.checkDigit(of: bytes[last + 1 - Format.digits..<last])
    }
    return id
  }

  /// Returns the time at which `id` was generated, in milliseconds since 1970, or `nil` if `id` is
  /// not an ID that `make` can return for `title`.
  static func createdMilliseconds(of id: String, title: String) -> UInt64? {
    Format.createdMilliseconds(of: Array(id.utf8), after: start(of: title).utf8)
  }

  /// Returns up to 40 characters of `title`, as many as fit in an ID.
  private static func start(of title: String) -> Substring {
    var start = title.prefix(Format.titleCharacters)
    while start.utf8.count + 1 + Format.digits > Limits.sagaIDBytes { start.removeLast() }
    return start
  }

  /// Returns the last `digits` base-36 digits of `number`, padded with leading zeros.
  private static func text(_ number: UInt64, digits: Int) -> String {
    let text = String(number, radix: 36)
    return String(repeating: "0", count: max(0, digits - text.count)) + text.suffix(digits)
  }
}

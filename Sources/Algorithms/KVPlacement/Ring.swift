package import KVBase

/// Maps keys to tokens on a ring of 2^64 values, and tokens to partitions, which are equal ranges
/// of the ring.
package enum Ring {
  private static let openingBrace = UInt8(ascii: "{")
  private static let closingBrace = UInt8(ascii: "}")

  /// Returns the byte range of the key's routing part. This is the text between the first `{` and
  /// the next `}` if that text is not empty, and the whole key otherwise. Keys with the same
  /// routing part are in the same partition.
  package static func routingRange(of key: Bytes) -> Range<Int> {
    unsafe key.withUnsafeBytes { bytes in
      let count = bytes.count
      var opening = 0
      while opening < count, unsafe bytes[opening] != openingBrace { opening += 1 }
      var closing = opening + 1
      while closing < count, unsafe bytes[closing] != closingBrace { closing += 1 }
      return closing < count && closing > opening + 1 ? opening + 1..<closing : 0..<count
    }
  }

  /// The XXH3-64 hash of the key's routing part.
  package static func token(of key: Bytes) -> Token {
    Token(rawValue: XXH3.hash(key[routingRange(of: key)]))
  }

  /// Returns the key's partition, taken from the high bits of its token. `partitions` must be a
  /// power of two and at most `Limits.partitions`.
  package static func partition(of key: Bytes, partitions: Int) -> PartitionID {
    precondition(isValid(partitions: partitions), "invalid partition count \(partitions)")
    // With a single partition, the shift is by 64 bits and yields 0.
    let high = token(of: key).rawValue >> UInt64(64 - partitions.trailingZeroBitCount)
    return PartitionID(UInt16(truncatingIfNeeded: high))
  }

  /// The lowest token of a partition.
  package static func firstToken(of partition: PartitionID, partitions: Int) -> Token {
    precondition(isValid(partitions: partitions), "invalid partition count \(partitions)")
    precondition(
      Int(partition.rawValue) < partitions,
      "partition \(partition) is out of range: there are \(partitions) partitions")
    // With a single partition, the shift is by 64 bits and yields 0.
    return Token(
      rawValue: UInt64(partition.rawValue) << UInt64(64 - partitions.trailingZeroBitCount))
  }

  /// Whether `partitions` is a valid partition count: a power of two from 1 to `Limits.partitions`.
  package static func isValid(partitions: Int) -> Bool {
    partitions >= 1 && partitions <= Limits.partitions && partitions.nonzeroBitCount == 1
  }
}

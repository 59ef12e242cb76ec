/// Computes adjacent keys in bytewise order, for use as scan bounds.
package enum KeyOrder {
  /// Returns the smallest key greater than `key`, or `nil` if none exists within the key length
  /// limit.
  package static func successor(of key: Bytes) -> Bytes? {
    if key.count < Limits.keyBytes { return Bytes(key.array + [0]) }
    return end(ofPrefix: key)
  }

  /// Returns the smallest key greater than all keys that start with `prefix`, or `nil` if no such
  /// key exists.
  package static func end(ofPrefix prefix: Bytes) -> Bytes? {
    var bytes = prefix.array
    while let last = bytes.last {
      if last < 255 {
        bytes[bytes.count - 1] = last + 1
        return Bytes(bytes)
      }
      bytes.removeLast()
    }
    return nil
  }
}

internal import CXXHash

/// XXH3-64 by Yann Collet, from libxxhash. Used to checksum frames, log batches and files, and to
/// hash keys onto the ring.
@usableFromInline
package enum XXH3 {
  @inlinable
  package static func hash(_ bytes: Bytes) -> UInt64 {
    unsafe bytes.withUnsafeBytes { unsafe hash($0) }
  }

  @usableFromInline
  package static func hash(_ buffer: UnsafeRawBufferPointer) -> UInt64 {
    unsafe XXH3_64bits(buffer.baseAddress, buffer.count)
  }

  package static func hash(_ buffer: UnsafeRawBufferPointer, seed: UInt64) -> UInt64 {
    unsafe XXH3_64bits_withSeed(buffer.baseAddress, buffer.count, seed)
  }

  /// Returns the 128-bit XXH3 hash.
  package static func hash128(_ buffer: UnsafeRawBufferPointer) -> (low: UInt64, high: UInt64) {
    let hash = unsafe XXH3_128bits(buffer.baseAddress, buffer.count)
    return (hash.low64, hash.high64)
  }
}

package import KVBase

/// The recent events of watches in JSON, so that an event is encoded once for all its receivers.
///
/// An entry is found by the event's whole content, which the receiver must already have. It can
/// therefore neither become outdated nor reach a user who may not read it.
package final class EncodedEvents: Sendable {
  private struct Key: Hashable {
    let form: String
    let checksum: UInt64
    var content: Bytes

    func hash(into hasher: inout Hasher) { hasher.combine(checksum) }
  }

  private struct Generations {
    var newer: [Key: [UInt8]] = [:]
    var older: [Key: [UInt8]] = [:]
    var newerBytes = 0
  }

  /// The size of each generation. A full one replaces the older one. A larger event is not kept.
  private static var generationBytes: Int { 8 << 20 }
  private static var entryOverhead: Int { 256 }

  private let generations = Locked(Generations())

  package init() {}

  /// Returns the result of `encode`, which must depend only on `content` and `form`.
  package func encoding(of content: Bytes, as form: String, _ encode: () -> [UInt8]) -> [UInt8] {
    var key = Key(form: form, checksum: XXH3.hash(content), content: content)
    if let known = generations.withLock({ $0.newer[key] ?? $0.older[key] }) { return known }
    let encoded = encode()
    let bytes = content.count + encoded.count + Self.entryOverhead
    guard bytes <= Self.generationBytes else { return encoded }
    key.content = content.detached()
    generations.withLock {
      if $0.newerBytes + bytes > Self.generationBytes { $0 = Generations(older: $0.newer) }
      $0.newer[key] = encoded
      $0.newerBytes += bytes
    }
    return encoded
  }
}

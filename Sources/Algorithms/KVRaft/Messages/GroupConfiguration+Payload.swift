internal import KVBase

extension GroupConfiguration {
  /// Decodes the payload of a configuration entry. Returns `nil` if the payload is malformed or the
  /// configuration has no voters.
  static func decode(_ payload: Bytes) -> GroupConfiguration? {
    var reader = ByteReader(payload)
    guard let decoded = try? GroupConfiguration(from: &reader), reader.isAtEnd,
      !decoded.voters.isEmpty
    else { return nil }
    return decoded
  }

  var encoded: Bytes {
    var writer = ByteWriter()
    encode(into: &writer)
    return writer.take()
  }

  var isWithinMemberLimit: Bool { members.count <= Limits.replicasPerGroup }
}

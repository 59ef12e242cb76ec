package import KVBase
package import KVCommand
package import KVWire

/// Translates the requests of protocol 1. Their bodies are also valid in the current protocol, so
/// the translation only filters the metadata and rejects requests whose replies protocol 1 cannot
/// express. The node's core decodes and validates the result.
package enum Protocol1Request {
  /// The metadata that is passed on: deadline, consistency, session index, maximum age and group.
  ///
  /// Tag 3 is dropped. Protocol 1 sends the epoch of the whole map in it, while the core expects
  /// the epoch of one replica set, which is usually lower. The core would respond "map behind".
  private static let keptTags: [UInt8] = [1, 2, 4, 5, 6]

  private enum CommandKind: UInt8 {
    case put = 1
    case delete = 2
    case add = 3
    case createKeyspace = 32
    case dropKeyspace = 33
  }

  /// Bytes of the client session in a command.
  private static let sessionBytes = 32

  /// Returns the payload of the equivalent REQUEST frame, or the error to reply with. `map` must be
  /// at least as new as the map by which the core routes, or the request could reach an ap
  /// keyspace.
  package static func translate(_ payload: Bytes, map: ClusterMap) -> Result<Bytes, Failure> {
    do throws(WireError) {
      var reader = ByteReader(payload)
      var writer = ByteWriter(capacity: payload.count)
      let method = try reader.read(UInt16.self)
      writer.append(method)
      try copyMetadata(from: &reader, into: &writer)
      let body = reader.readRest()
      if let failure = try problem(with: method, body, map) { return .failure(failure) }
      writer.append(raw: body)
      return .success(writer.take())
    } catch {
      return .failure(
        Failure(
          .invalidArgument, .malformed, notStarted: true, "cannot decode the request: \(error)"))
    }
  }

  private static func copyMetadata(
    from reader: inout ByteReader, into writer: inout ByteWriter
  ) throws(WireError) {
    let countAt = writer.count
    var kept: UInt8 = 0
    writer.append(kept)
    for _ in 0..<(try reader.read(UInt8.self)) {
      let tag = try reader.read(UInt8.self)
      let value = try reader.readShort(limit: Limits.metadataBytes, what: "metadata")
      guard keptTags.contains(tag) else { continue }
      writer.append(tag)
      writer.append(short: value)
      kept += 1
    }
    writer.overwrite(kept, at: countAt)
  }

  private static func problem(
    with method: UInt16, _ body: Bytes, _ map: ClusterMap
  ) throws(WireError) -> Failure? {
    var reader = ByteReader(body)
    switch Method(rawValue: method) {
    case .map, .status, .health: return nil
    case .get, .multiGet, .scan: break
    case .mutate:
      _ = try reader.read(UInt8.self)  // The core checks the command's version.
      let kind = try reader.read(UInt8.self)
      _ = try reader.read(count: sessionBytes)
      switch CommandKind(rawValue: kind) {
      case .put, .delete, .add: break
      case .dropKeyspace: return nil
      case .createKeyspace:
        let name = try reader.readText(limit: MapLimits.keyspaceNameBytes, what: "keyspace name")
        return try KeyspaceMode(from: &reader) == .cp ? nil : unsupported(apKeyspace: name)
      case nil: throw .unknownValue(what: "command kind", value: UInt64(kind))
      }
    default: throw .unknownValue(what: "method", value: UInt64(method))
    }
    let keyspace = map.keyspace(KeyspaceID(try reader.read(UInt32.self)))
    guard let keyspace, keyspace.mode == .ap else { return nil }
    return unsupported(apKeyspace: keyspace.name)
  }

  private static func unsupported(apKeyspace name: String) -> Failure {
    Failure(
      .unimplemented, .wrongMode, notStarted: true,
      "this client is too old for the ap keyspace '\(name)': protocol 1 supports only cp "
        + "keyspaces; upgrade the client")
  }
}

package import KVBase
internal import KVCommand

/// A client's request to a saga's coordinator. It is sent as a put into the sagas keyspace, with
/// the saga's ID as the key.
package enum SagaRequest: Hashable, Sendable {
  case start(SagaPlan)
  case command(SagaCommand)
  case outside(OutsideRequest)

  private static var userKind: UInt8 { 4 }

  /// Encoding: u8 kind. A start continues with the u64 creation time, the title (short string), a
  /// u8 step count and the steps. An operator command continues with its u8 value, and the kind 3
  /// with an `OutsideRequest`.
  package var encoded: Bytes {
    var writer = ByteWriter()
    switch self {
    case .start(let plan):
      writer.append(UInt8(1))
      writer.append(plan.createdMilliseconds)
      plan.encodeBody(into: &writer)
    case .command(let command):
      writer.append(UInt8(2))
      writer.append(command.rawValue)
    case .outside(let request):
      writer.append(UInt8(3))
      request.encode(into: &writer)
    }
    return writer.take()
  }

  /// Prefixes an encoded request with u8 4 and a user's name (short string). The access gate does
  /// that for a start, and for an abort that needs the saga's starter.
  package static func encoding(_ request: Bytes, by user: Bytes) -> Bytes {
    var writer = ByteWriter(capacity: request.count + user.count + 3)
    writer.append(userKind)
    writer.append(short: user)
    writer.append(raw: request)
    return writer.take()
  }

  /// Reverses `encoding(_:by:)`. `user` is `nil` if the request has no such prefix.
  package static func split(_ bytes: Bytes) -> (request: Bytes, user: Bytes?) {
    var reader = ByteReader(bytes)
    guard (try? reader.read(UInt8.self)) == userKind,
      let user: Bytes = try? reader.readShort(limit: Limits.metadataBytes, what: "user name")
    else { return (bytes, nil) }
    return (reader.readRest(), user)
  }

  /// Whether an encoded request is a start, which is cheaper to tell than to decode it.
  package static func isStart(_ bytes: Bytes) -> Bool { split(bytes).request.hasPrefix(Bytes([1])) }

  /// Decodes a request that occupies all of `bytes`, and ignores its user.
  package init(decoding bytes: Bytes) throws(WireError) {
    let bytes: Bytes = Self.split(bytes).request
    var reader = ByteReader(bytes)
    let kind = try reader.read(UInt8.self)
    switch kind {
    case 1:
      guard bytes.count <= Limits.sagaPlanBytes else {
        throw .tooLong(what: "saga", length: bytes.count, limit: Limits.sagaPlanBytes)
      }
      let created = try reader.read(UInt64.self)
      let title = try reader.readText(limit: Limits.metadataBytes, what: "saga title")
      // The plan recomputes its flags. A wrong one could make another saga wait forever.
      let steps: [SagaOperation] = try reader.readSagaOperations()
      let plan = SagaPlan(createdMilliseconds: created, title: title, steps: steps)
        .withStages
      // The log gets the original bytes, and an older node could not decode this flag.
      guard zip(steps, plan.steps).allSatisfy({ !$0.isFree || $1.isFree }) else {
        throw .invalid("saga: a step is wrongly marked as a free write")
      }
      self = .start(plan)
    case 2: self = .command(try reader.readCase(what: "saga operator command"))
    case 3: self = .outside(try OutsideRequest(from: &reader))
    default: throw .unknownValue(what: "saga request kind", value: UInt64(kind))
    }
    try reader.finish()
  }

  /// Whether the request needs `ClusterVersion.sixth`.
  package var needsStages: Bool {
    switch self {
    case .start(let plan): plan.steps.contains(where: \.needsStages)
    case .command: false
    case .outside: true
    }
  }
}

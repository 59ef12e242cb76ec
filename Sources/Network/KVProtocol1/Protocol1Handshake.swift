package import KVBase
package import KVWire

/// Translates HELLO and GOAWAY for connections that use protocol 1, the protocol of release
/// e36daf3.
///
/// This module is the only code that knows protocol 1. A node's transport translates each frame of
/// such a connection, so the node's core sees an ordinary client. The framing, PING and PONG are
/// the same in all versions.
package enum Protocol1Handshake {
  private static let version: UInt16 = 1

  /// Translates the payload of a received HELLO, or returns `nil` if it is not a valid HELLO of
  /// protocol 1. A client gets the oldest version that the core speaks. A node keeps version 1, so
  /// that the link refuses it as a version mismatch.
  package static func translate(hello payload: Bytes) -> Bytes? {
    guard let hello = try? decode(payload) else { return nil }
    var writer = ByteWriter()
    hello.encode(into: &writer)
    return writer.take()
  }

  private static func decode(_ payload: Bytes) throws(WireError) -> Hello? {
    var reader = ByteReader(payload)
    guard let role = Hello.Role(rawValue: try reader.read(UInt8.self)),
      try reader.read(UInt16.self) == version, try reader.read(UInt16.self) == version
    else { return nil }
    _ = try reader.read(UInt32.self)  // Protocol 1 defines no features.
    var hello = Hello(
      role: role, clusterID: try reader.read(UInt64.self),
      creationDigest: try reader.read(UInt64.self), node: NodeID(try reader.read(UInt32.self)),
      directoryID: try reader.read(UInt64.self), isEmptyNode: try reader.readBool(), software: "")
    hello.frameBytes = try reader.read(UInt32.self)
    hello.software = try reader.readText(limit: Limits.addressBytes, what: "software")
    hello.lowestVersion = role == .node ? version : Hello.protocols.lowerBound
    hello.highestVersion = hello.lowestVersion
    return hello
  }

  /// Appends the protocol 1 form of a link frame's payload, which this node has encoded.
  package static func encode(_ type: FrameType, _ payload: Bytes, into writer: inout ByteWriter) {
    if type == .hello, let hello = try? Hello(decoding: payload) {
      writer.append(hello.role.rawValue)
      writer.append(version)
      writer.append(version)
      writer.append(UInt32(0))
      writer.append(hello.clusterID)
      writer.append(hello.creationDigest)
      writer.append(hello.node.rawValue)
      writer.append(hello.directoryID)
      writer.append(hello.isEmptyNode)
      writer.append(hello.frameBytes)
      writer.append(short: hello.software)
    } else if type == .goaway, let goaway = try? Goaway(decoding: payload) {
      writer.append(goaway.code.rawValue)
      Protocol1Reply.encode(message: goaway.message, into: &writer)
    } else {
      writer.append(raw: payload)
    }
  }
}

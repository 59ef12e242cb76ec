import KVBase
import KVWire

enum Samples {
  static func hello(
    role: Hello.Role = .node, _ change: (inout Hello) -> Void = { _ in }
  ) -> Bytes {
    var hello = Hello(
      role: role, clusterID: 1, creationDigest: 2, node: NodeID(3), directoryID: 4,
      isEmptyNode: false,
      software: "test")
    hello.highestVersion = 99
    change(&hello)
    var writer = ByteWriter()
    hello.encode(into: &writer)
    return writer.take()
  }

  static var goaway: Bytes {
    var writer = ByteWriter()
    Goaway(.shuttingDown, "it ends").encode(into: &writer)
    return writer.take()
  }
}

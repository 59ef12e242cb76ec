internal import KVBase

/// The URL at which a node serves a keyspace to etcd clients.
package struct EtcdURL: Hashable, Sendable {
  /// Maximum number of a node's URLs, and their maximum size together with the keyspace names. They
  /// must fit in a HELLO of 4 KiB, so a node with more does not start.
  package static var limits: (count: Int, bytes: Int) { (32, 2560) }

  package let keyspace: String
  package let url: String

  package init(keyspace: String, url: String) {
    self.keyspace = keyspace
    self.url = url
  }

  /// Encoding: u32 count; then the keyspace and the URL (each u16 length, bytes).
  static func encode(_ all: [EtcdURL], into writer: inout ByteWriter) {
    writer.append(UInt32(all.count))
    for entry in all {
      writer.append(short: entry.keyspace)
      writer.append(short: entry.url)
    }
  }

  static func list(from reader: inout ByteReader) throws(WireError) -> [EtcdURL] {
    var all: [EtcdURL] = []
    for _ in 0..<(try reader.readCount(limit: limits.count, minimumSize: 4, what: "etcd URLs")) {
      let keyspace = try reader.readText(limit: limits.bytes, what: "keyspace name")
      let url = try reader.readText(limit: limits.bytes, what: "etcd URL")
      all.append(EtcdURL(keyspace: keyspace, url: url))
    }
    return all
  }
}

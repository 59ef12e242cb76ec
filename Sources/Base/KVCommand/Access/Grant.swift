package import KVBase

/// The permission to read or to write the keys that start with a prefix.
package struct Grant: Hashable, Sendable {
  /// Neither permission includes the other.
  package enum Permission: UInt8, Sendable, CaseIterable { case read = 1, write = 2 }

  package var permission: Permission
  /// `nil` stands for all present and future keyspaces, except the internal ones.
  package var keyspace: KeyspaceID?
  package var prefix: Bytes

  package init(_ permission: Permission, _ keyspace: KeyspaceID?, prefix: Bytes = Bytes()) {
    self.permission = permission
    self.keyspace = keyspace
    self.prefix = prefix
  }

  /// Encoding: u32 count; then for each grant u8 permission, u8 whether a keyspace follows, u32
  /// keyspace, and the prefix (u16 length, bytes).
  static func encode(_ grants: [Grant], into writer: inout ByteWriter) {
    writer.append(UInt32(grants.count))
    for grant in grants {
      writer.append(grant.permission.rawValue)
      writer.append(grant.keyspace != nil)
      if let keyspace = grant.keyspace { writer.append(keyspace.rawValue) }
      writer.append(short: grant.prefix)
    }
  }

  static func list(from reader: inout ByteReader) throws(WireError) -> [Grant] {
    var grants: [Grant] = []
    let count = try reader.readCount(limit: AccessLimits.grants, minimumSize: 4, what: "grants")
    for _ in 0..<count {
      let permission: Permission = try reader.readCase(what: "permission")
      let keyspace = try reader.readBool() ? KeyspaceID(try reader.read(UInt32.self)) : nil
      let prefix = try reader.readShort(limit: Limits.keyBytes, what: "prefix")
      grants.append(Grant(permission, keyspace, prefix: prefix.detached()))
    }
    return grants
  }
}

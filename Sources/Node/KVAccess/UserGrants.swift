package import KVBase
internal import KVCommand

extension AccessPolicy {
  /// Whether a user may read a key. This serves questions about other users, and checks no
  /// credential.
  package func allows(_ name: String, toRead key: Bytes, in keyspace: String) -> Bool {
    guard enforcement != .off else { return true }
    guard let user = table.user(name) else { return false }
    let id = keyspaces.first { $0.name == keyspace }?.id
    return user.isAdmin
      || table.grants(of: user).contains {
        $0.permission == .read && ($0.keyspace == nil || $0.keyspace == id)
          && key.hasPrefix($0.prefix)
      }
  }
}

package import KVBase

/// The rights of a caller of `/v1/status`. The node collects with its own rights, so it must apply
/// these to every response.
package struct Viewer: Sendable {
  /// Whether the caller may list sagas.
  let isAdmin: Bool
  /// The key prefixes that the caller may read in a keyspace.
  let readablePrefixes: @Sendable (KeyspaceID) -> [Bytes]

  package init(isAdmin: Bool, readablePrefixes: @escaping @Sendable (KeyspaceID) -> [Bytes]) {
    self.isAdmin = isAdmin
    self.readablePrefixes = readablePrefixes
  }
}

/// The keys that a connection watches. UNWATCH, DISCARD and EXEC replace it by an empty value.
package struct WatchedKeys: Sendable {
  package init() {}
}

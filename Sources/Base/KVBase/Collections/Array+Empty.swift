extension Array {
  /// Removes all elements and keeps the storage. Most per-iteration buffers are already empty, and
  /// checking for that is cheaper than calling `removeAll(keepingCapacity:)`.
  @inlinable
  package mutating func empty() {
    if !isEmpty { removeAll(keepingCapacity: true) }
  }
}

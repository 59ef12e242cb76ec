extension Array {
  /// Removes all elements and keeps the storage. Most buffers are already empty at the end of an
  /// event loop iteration, and checking for that is cheaper than calling
  /// `removeAll(keepingCapacity:)`.
  @inlinable
  package mutating func empty() {
    if !isEmpty { removeAll(keepingCapacity: true) }
  }
}

/// Where a member stands, as far as another one knows.
package enum Liveness: UInt8, Sendable {
  /// Nothing was heard of it since the other one has started.
  case unknown = 0
  case up = 1
  /// It did not answer somebody, and has not refuted that yet.
  case suspect = 2
  case down = 3
  /// It has said that it stops.
  case stopped = 4
}

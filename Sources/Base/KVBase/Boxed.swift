/// Keeps a large value on the heap. An optional box has the size of a pointer, so a value that is
/// usually absent adds little to each copy of its owner.
@usableFromInline package indirect enum Boxed<Value: Sendable>: Sendable {
  case stored(Value)

  @inlinable package var value: Value {
    switch self {
    case .stored(let value): value
    }
  }
}

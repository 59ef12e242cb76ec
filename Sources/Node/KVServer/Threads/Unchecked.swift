/// Passes a non-`Sendable` value to another thread. The caller must ensure that this is safe.
struct Unchecked<Value>: @unchecked Sendable {
  let value: Value
  init(_ value: Value) { self.value = value }
}
